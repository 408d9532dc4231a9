import { setImmediate as turn } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { type Commit, on } from '../../../src/consumer/index.ts'
import { createFailureKit } from '../../support/failure-kit.ts'

const put = (pk: string, more = {}) => [
  { Put: { TableName: 'outbox', Item: { pk: { S: pk }, sk: { S: '-' } }, ...more } },
]
const refused = put('x', { ConditionExpression: 'attribute_exists(pk)' })
const ignore = () => {}

const CASES: [string, (commit: Commit) => unknown, { status: string; written: string[]; errors: number }][] = [
  ['that succeeds', (commit) => void commit(put('a')), { status: 'done', written: ['a'], errors: 0 }],
  ['whose condition fails', (commit) => void commit(refused), { status: 'failed', written: [], errors: 1 }],
  [
    'that fails while the handler goes on',
    (commit) => {
      void commit(refused)
      return turn()
    },
    { status: 'failed', written: [], errors: 1 },
  ],
  [
    'that only has a catch',
    (commit) => void commit(refused).catch(ignore),
    { status: 'failed', written: [], errors: 1 },
  ],
  [
    'for each item of a list',
    (commit) => void ['a', 'b'].map((pk) => commit(put(pk))),
    { status: 'failed', written: [], errors: 1 },
  ],
  [
    'that fails before another one',
    (commit) => {
      void commit(refused)
      return turn().then(() => commit(put('a')))
    },
    { status: 'failed', written: [], errors: 0 },
  ],
  [
    'after one that was written',
    (commit) => commit(put('a')).then(() => void commit(put('b'))),
    { status: 'done', written: ['a'], errors: 1 },
  ],
  [
    'after the handler has returned',
    (commit) => void setImmediate(() => commit(put('a'))),
    { status: 'done', written: [], errors: 1 },
  ],
  [
    'after a failed condition that was caught',
    (commit) => commit(refused).catch(() => void commit(put('a'))),
    { status: 'done', written: ['a'], errors: 0 },
  ],
]

it.each(CASES)('never silently loses the write of an unawaited commit %s', async (_, handle, expected) => {
  const kit = createFailureKit({ handlers: [on('order.placed', 'pay', (_, { commit }) => handle(commit))] })
  await kit.send({ n: 1 })
  await kit.invoke()
  expect({
    status: (await kit.rowOf(kit.key({ n: 1 })))?.status,
    written: kit.fake
      .table('outbox')
      .items()
      .map(({ pk }) => pk?.S),
    errors: kit.lines.filter(({ level }) => level === 'error').length,
  }).toEqual(expected)
})
