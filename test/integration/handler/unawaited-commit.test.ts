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
    'that fails while the handler is still running',
    (commit) => {
      void commit(refused)
      return turn()
    },
    { status: 'failed', written: [], errors: 1 },
  ],
  [
    'but only attaches a `catch` to it',
    (commit) => void commit(refused).catch(ignore),
    { status: 'failed', written: [], errors: 1 },
  ],
  [
    'that it calls once for each item of a list',
    (commit) => void ['a', 'b'].map((pk) => commit(put(pk))),
    { status: 'failed', written: [], errors: 1 },
  ],
  [
    'that fails before a second commit starts',
    (commit) => {
      void commit(refused)
      return turn().then(() => commit(put('a')))
    },
    { status: 'failed', written: [], errors: 0 },
  ],
  [
    'that follows a successful commit',
    (commit) => commit(put('a')).then(() => void commit(put('b'))),
    { status: 'done', written: ['a'], errors: 1 },
  ],
  [
    'that starts after the handler has returned',
    (commit) => void setImmediate(() => commit(put('a'))),
    { status: 'done', written: [], errors: 1 },
  ],
  [
    "that it calls after catching a first commit's failed condition",
    (commit) => commit(refused).catch(() => void commit(put('a'))),
    { status: 'done', written: ['a'], errors: 0 },
  ],
]

it.each(CASES)(
  'no write is silently lost if a handler does not await a `ctx.commit` %s',
  async (_, handle, expected) => {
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
  },
)
