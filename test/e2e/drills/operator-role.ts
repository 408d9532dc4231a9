import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { App } from 'aws-cdk-lib'
import type { OutboxSystem } from '../../../src/ops/index.ts'
import { grantedTo, neededFor, synthesizeRoles } from '../../support/cdk/policies.ts'

const outdir = mkdtempSync(join(tmpdir(), 'outbox-roles-'))
const GRANTED = grantedTo(synthesizeRoles(new App({ outdir, builtinCloudFormationValidation: false })), 'Operator')
rmSync(outdir, { recursive: true })

/** A line that preload.mjs prints. */
export const REQUEST = /^request (\S+) (.*)\n/gm

/** The permissions that a command has needed, and those of them that `grantOperate` does not give. */
export function comparePermissions(printed: string, { outboxTable, consumers }: OutboxSystem) {
  const ids = new Map([[outboxTable, 'OutboxTable']])
  for (const { ledgerTable, queueUrl, deadLetterQueueUrl } of consumers)
    ids
      .set(ledgerTable, 'OutboxShopLedger')
      .set(queueUrl, 'OutboxShopQueue')
      .set(deadLetterQueueUrl, 'OutboxShopDeadLetterQueue')
  const needed = [...printed.matchAll(REQUEST)].flatMap(([, request = '', input = '']) =>
    neededFor(request, JSON.parse(input), (name) => ids.get(name) ?? name),
  )
  return { needed, lacking: needed.filter((permission) => !GRANTED.includes(permission)) }
}
