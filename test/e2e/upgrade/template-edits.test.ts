import { readFile } from 'node:fs/promises'
import { beforeAll, expect, it } from 'vitest'
import * as edits from '../../../src/template/index.ts'
import { ensureTemplates } from '../../support/cdk/cdk.ts'
import { load } from '../../support/project/released.ts'

type Call = (all: typeof edits, template: edits.Template) => void

const KEY = 'arn:aws:kms:eu-west-2:111111111111:key/1234abcd'
const TABLES = 'arn:aws:dynamodb:eu-west-2:111111111111:table'
const CALLS: Readonly<Record<string, Call>> = {
  'a key': (all, template) => all.encryptionKey(template, KEY),
  'a reference to a key': (all, template) => all.encryptionKey(template, { Ref: 'KeyArn' }),
  'a VPC': (all, template) => all.vpc(template, { subnetIds: ['subnet-1'], securityGroupIds: { Ref: 'Groups' } }),
  'a reservation': (all, template) => all.reservedConcurrency(template, 40),
  'a short retention': (all, template) => all.keepRelayed(template, { days: 5 }),
  'a long retention': (all, template) => all.keepRelayed(template, { days: 90 }),
  'a throwaway stage': (all, template) => all.throwawayStage(template),
  'restored tables': (all, template) => {
    all.restore(template, 'OutboxTableF17138FA', { tableArn: `${TABLES}/new`, streamArn: `${TABLES}/new/stream/1` })
    all.restore(template, 'OutboxConsumerLedger5EE5C903', { tableArn: `${TABLES}/ledger` })
  },
}
const inTurn: Call = (all, template) => {
  for (const call of Object.values(CALLS)) call(all, template)
}

beforeAll(() => ensureTemplates())

it.each([...Object.entries(CALLS), ['all of these', inTurn] as const])(
  'the package gives the same template as the copied file of 0.19.0, for %s',
  async (_, call) => {
    const copied = await load('0.19.0', 'examples/template-edits.mjs')
    for (const file of ['template.json', 'template-verify.json']) {
      const text = await readFile(`dist/functions/${file}`, 'utf8')
      const editedBy = (all: typeof edits): string => {
        const template = JSON.parse(text)
        call(all, template)
        return JSON.stringify(template)
      }

      expect(editedBy(edits)).toBe(editedBy(copied))
      expect(editedBy(edits)).not.toBe(JSON.stringify(JSON.parse(text)))
    }
  },
)
