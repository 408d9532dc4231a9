import { setImmediate as turn } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { type Commit, on } from '../../../src/consumer/index.ts'
import { createFailureKit } from '../../support/setups/failure-kit.ts'

const put = (pk: string, more = {}) => [
  { Put: { TableName: 'outbox', Item: { pk: { S: pk }, sk: { S: '-' } }, ...more } },
]
const refused = put('x', { ConditionExpression: 'attribute_exists(pk)' })
const ignore = () => {}

const CASES: [string, (commit: Commit) => unknown, { status: string; written: string[]; errors: number }][] = [
  ['writes its items', (commit) => void commit(put('a')), { status: 'done', written: ['a'], errors: 0 }],
  [
    'whose condition fails makes the attempt fail',
    (commit) => void commit(refused),
    { status: 'failed', written: [], errors: 1 },
  ],
  [
    'that fails while the handler is running makes the attempt fail',
    (commit) => {
      void commit(refused)
      return turn()
    },
    { status: 'failed', written: [], errors: 1 },
  ],
  [
    'that fails makes the attempt fail, even with a `catch` attached',
    (commit) => void commit(refused).catch(ignore),
    { status: 'failed', written: [], errors: 1 },
  ],
  [
    'for each item of a list makes the attempt fail',
    (commit) => void ['a', 'b'].map((pk) => commit(put(pk))),
    { status: 'failed', written: [], errors: 1 },
  ],
  [
    "that fails prevents the handler's next commit",
    (commit) => {
      void commit(refused)
      return turn().then(() => commit(put('a')))
    },
    { status: 'failed', written: [], errors: 0 },
  ],
  [
    'after a successful commit writes nothing and logs an error',
    (commit) => commit(put('a')).then(() => void commit(put('b'))),
    { status: 'done', written: ['a'], errors: 1 },
  ],
  [
    'after the handler has returned writes nothing and logs an error',
    (commit) => void setImmediate(() => commit(put('a'))),
    { status: 'done', written: [], errors: 1 },
  ],
  [
    "writes its items after the handler has caught an earlier commit's error",
    (commit) => commit(refused).catch(() => void commit(put('a'))),
    { status: 'done', written: ['a'], errors: 0 },
  ],
]

it.each(CASES)('an unawaited `ctx.commit` %s', async (_, handle, expected) => {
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
