import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { folderOf, load, ROOT } from '../../support/project/released.ts'

/* The steps from 0.16.6 to 0.17.0 make claims about the older release. */

const changelog = readFileSync(join(ROOT, 'CHANGELOG.md'), 'utf8')
const step = (heading: string) => changelog.split(/^#{3,4} /m).find((text) => text.startsWith(heading)) ?? ''

it('the query finds each warning of the table, as 0.16.6 words it', () => {
  const search = step('1. Search the logs of 0.16.6')
  const patterns = /like \/(.+)\//.exec(search)?.[1]?.split('|') ?? []
  const firstColumn = search.match(/^\| "[^|]+/gm)?.join('') ?? ''
  const code = globSync(join(folderOf('0.16.6'), 'src/**/*.ts'))
    .map((file) => readFileSync(file, 'utf8').replace(/^\s*(\/\/|\/?\*).*/gm, ''))
    .join('\n')

  expect(patterns).not.toEqual([])
  expect(Array.from(firstColumn.matchAll(/"([^"]+)"/g), ([, text]) => text)).toEqual(patterns)
  expect(patterns.filter((pattern) => !code.includes(pattern))).toEqual([])
})

it('0.16.6 rejects the options that a rollback removes', async () => {
  const { on, createLedger, createClaimer, runWorker } = await load(
    '0.16.6',
    'src/consumer/index.ts',
    'src/worker/index.ts',
  )
  const where = { client: createFakeDynamo().client, region: 'us-east-1' }
  const table = { ...where, tableName: 'outbox', source: 'shop' }
  const ledger = createLedger({ client: where.client, tableName: 'ledger' })
  const run = async (options: object, more: object) => {
    const handlers = [on('order.placed', 'ship', () => {}, options)]
    await runWorker({ ...table, ledger, name: 'shop', handlers, signal: AbortSignal.abort(), ...more })
  }

  expect(step('5. If you roll back')).toContain(
    "`replayable`, `formerName`, a claimer's `onDeadLetter` and a worker's `'hold'`",
  )
  await expect(run({ replayable: true }, {})).rejects.toThrow(/"replayable"/)
  await expect(run({}, { formerName: 'old' })).rejects.toThrow(/"formerName"/)
  await expect(run({ onDeadLetter: 'hold' }, {})).rejects.toThrow(/hold/)
  expect(() => createClaimer({ ...table, onDeadLetter: 'continue' })).toThrow(/"onDeadLetter"/)
})
