import { describe, expect, it } from 'vitest'
import { OutboxError } from '../../../src/base/errors.ts'
import { type HandlerContext, on } from '../../../src/handler/define/handler.ts'
import type { CommitOutcome } from '../../../src/transaction/commit.ts'
import { proves } from '../../support/project/cases.ts'
import { createConsumerKit, type FakeCommitter } from '../../support/setups/consumer-kit.ts'

const EVENT = { group: 'a', n: 1 } as const
const cause = new Error('socket hang up')

/**
 * Creates a consumer whose handler calls `act`, and queues one event. `script` lists the outcomes of successive
 * `ctx.commit` calls.
 */
async function given(act: (context: HandlerContext) => unknown, ...script: FakeCommitter['script']) {
  const state = { runs: 0 }
  const handle = (_: unknown, context: HandlerContext) => {
    state.runs++
    return act(context)
  }
  const kit = createConsumerKit({ handlers: [on('order.placed', 'reserve', handle, { maxAttempts: 2 })] })
  kit.committer.script.push(...script)
  await kit.send(EVENT)
  return { ...kit, state, row: () => kit.row(EVENT, 'reserve') }
}

describe('ctx.commit', () => {
  it.each<[label: string, outcome: CommitOutcome, code: string, message: string, details: object]>([
    [
      'CONDITION_FAILED with the existing item if DynamoDB returns one for a failed condition',
      { status: 'condition-failed', index: 2, item: { left: 0 }, cause },
      'CONDITION_FAILED',
      'The condition of items[2] failed. Nothing was written.',
      { index: 2, item: { left: 0 } },
    ],
    [
      'CONDITION_FAILED with the index of the write whose condition failed',
      { status: 'condition-failed', index: 0, cause },
      'CONDITION_FAILED',
      'The condition of items[0] failed. Nothing was written.',
      { index: 0 },
    ],
    [
      'EVENT_CONFLICT if a follow-up event conflicts with a stored event',
      { status: 'conflict', reason: 'Use another key' },
      'EVENT_CONFLICT',
      'Nothing was written. Use another key.',
      {},
    ],
    [
      'CLAIM_LOST if another process has taken over the event',
      { status: 'guard-failed', index: 0, item: { token: 'another', status: 'running' } },
      'CLAIM_LOST',
      'Another process has taken over this event. Nothing was written.',
      {},
    ],
    [
      'TRANSACTION_BUSY if DynamoDB reports a transaction conflict',
      { status: 'busy', reason: 'TransactionConflict', cause },
      'TRANSACTION_BUSY',
      'DynamoDB refused the commit (TransactionConflict). Nothing was written. The event is retried later.',
      { reason: 'TransactionConflict' },
    ],
    [
      'UNAVAILABLE if DynamoDB denies access',
      { status: 'unavailable', reason: 'AccessDeniedException', advice: '', cause },
      'UNAVAILABLE',
      'DynamoDB refused the commit (AccessDeniedException). Nothing was written.',
      { reason: 'AccessDeniedException' },
    ],
    [
      'OUTCOME_UNKNOWN if DynamoDB does not respond',
      { status: 'unknown', advice: '', cause },
      'OUTCOME_UNKNOWN',
      'DynamoDB did not answer the commit. If it was not written, the event is retried later.',
      { reason: 'Error' },
    ],
    [
      'OUTCOME_UNKNOWN if DynamoDB refuses a retry',
      {
        status: 'unknown',
        advice: '',
        cause: Object.assign(new Error(), { name: 'ExpiredTokenException', $metadata: { httpStatusCode: 400 } }),
      },
      'OUTCOME_UNKNOWN',
      'DynamoDB refused a retry of the commit (ExpiredTokenException). If it was not written, the event is retried later.',
      { reason: 'ExpiredTokenException' },
    ],
  ])('throws %s', async (_, outcome, code, message, details) => {
    const errors: unknown[] = []
    const { invoke } = await given(({ commit }) => commit([]).catch((error) => errors.push(error)), outcome)
    await invoke()
    expect(errors).toMatchObject([{ code, message, ...('cause' in outcome ? { cause: outcome.cause } : {}) }])
    expect((errors[0] as { details: object }).details).toEqual(details)
  })

  it(
    'causes a retry after a transient failure, even if the handler swallows the error',
    proves('swallowed-commit-failure'),
    async () => {
      const script: CommitOutcome[] = [
        { status: 'busy', reason: 'TransactionConflict', cause },
        { status: 'unavailable', reason: 'InternalServerError', advice: '', cause },
        { status: 'unknown', advice: '', cause },
        { status: 'guard-failed', index: 0, item: { token: 'another', status: 'alone' } },
      ]
      for (const rethrow of [false, true]) {
        const { invoke, row, clock, comesBackAt, committer } = await given(
          async ({ commit }) => {
            await commit([]).catch((error) => (rethrow ? Promise.reject(error) : undefined))
          },
          ...script,
        )
        for (const _ of script) {
          expect(await invoke()).toMatchObject({ kept: 1 })
          expect(row()).toMatchObject({ status: 'failed', attempts: 0 })
          await clock.advance((comesBackAt() ?? 0) - clock.now())
        }
        expect(await invoke()).toMatchObject({ kept: 0 })
        expect(committer.requests).toHaveLength(1)
      }
    },
  )

  it('records the table name in the log and the ledger when IAM denies the write', async () => {
    const arn = 'arn:aws:dynamodb:eu-west-1:123456789012:table/stock'
    const denied = Object.assign(new Error(`not authorized to perform: dynamodb:PutItem on resource: ${arn} because`))
    const Put = (TableName: string) => ({ Put: { TableName, Item: { id: 1 } } })
    const outcome = { status: 'unavailable', reason: 'AccessDeniedException', advice: '' } as const
    for (const [cause, table] of [
      [denied, 'stock'],
      [new Error('no table named'), 'orders, stock'],
    ] as const) {
      const kit = await given(({ commit }) => commit([Put('orders'), Put('stock')]), { ...outcome, cause })
      await kit.invoke()
      expect(kit.lines).toMatchObject([{ level: 'warn', fields: { reason: 'AccessDeniedException', table } }])
      expect(kit.row()?.failure).toContain(`table ${table}). Nothing was written.`)
    }
  })

  it.each<[string, item: (token: unknown) => object, kept: number]>([
    ['succeeds if the ledger shows that this attempt has already committed', (token) => ({ token, status: 'done' }), 0],
    [
      'fails if the ledger shows that another attempt has already committed',
      () => ({ token: 'another', status: 'done' }),
      1,
    ],
    ['fails if the ledger shows this attempt as failed', (token) => ({ token, status: 'failed' }), 1],
  ])('%s', async (_, item, kept) => {
    const { invoke, committer, row } = await given(({ commit }) => {
      committer.script.push({ status: 'guard-failed', index: 0, item: { ...item(row()?.token) } })
      return commit([])
    })
    expect(await invoke()).toMatchObject({ kept })
  })

  it(
    'marks the event as handled, even if the handler throws afterward',
    proves('commit-landed-handler-throws'),
    async () => {
      const throwing = await given(async ({ commit }) => {
        await commit([])
        throw new Error('after all')
      })
      expect(await throwing.invoke()).toMatchObject({ kept: 0 })
      expect(throwing.state.runs).toEqual(1)
      expect(throwing.counts.get('thrownAfterCommit')).toEqual(1)
      for (const swallow of [false, true]) {
        const { state, committer, row, invoke, drain, counts } = await given(
          ({ commit }) => commit([]).catch((error) => (swallow ? undefined : Promise.reject(error))),
          'lost-answer',
        )
        expect(await invoke()).toMatchObject({ kept: 0 })
        await drain()
        expect(state.runs).toEqual(1)
        expect(committer.requests.length).toEqual(1)
        expect(row()?.status).toEqual('done')
        expect(Object.fromEntries(counts)).toEqual({ handled: 1 })
      }
    },
  )

  const CONDITION_FAILS: CommitOutcome = { status: 'condition-failed', index: 0, cause }
  const OUTAGE: CommitOutcome = { status: 'unavailable', reason: 'x', advice: '', cause }
  it.each<[string, CommitOutcome, { commits: number; kept: number; sent: number }]>([
    ['can be called again after a failed condition', CONDITION_FAILS, { commits: 2, kept: 0, sent: 1 }],
    ['need not be called again after a failed condition', CONDITION_FAILS, { commits: 1, kept: 0, sent: 0 }],
    ['sends nothing more after an outage', OUTAGE, { commits: 2, kept: 1, sent: 0 }],
  ])('%s', async (_, refused, { commits, kept, sent }) => {
    const { invoke, state, committer } = await given(async ({ commit }) => {
      await expect(commit([])).rejects.toThrow()
      if (commits === 2) await commit([])
    }, refused)
    expect(await invoke()).toMatchObject({ kept })
    expect(state.runs).toEqual(1)
    expect(committer.requests.length).toEqual(sent)
  })

  it('fails the attempt on an EVENT_CONFLICT, even if the handler swallows the error', async () => {
    const conflict: CommitOutcome = { status: 'conflict', reason: 'Use another key' }
    const { drain, deadLetters } = await given(({ commit }) => commit([]).catch(() => {}), conflict, conflict)
    await drain()
    expect(deadLetters()).toMatchObject([{ rerun: { attempts: 2, reason: expect.stringContaining('another key') } }])
  })

  it.each(['UNAVAILABLE', 'PERMANENT'] as const)(
    'counts a failed attempt when the write throws %s, even if the handler swallows the error',
    async (code) => {
      const { invoke, row, committer } = await given(({ commit }) => {
        committer.script.push(Promise.reject(new OutboxError(code, 'refused')))
        return commit([]).catch(() => {})
      })
      await invoke()
      expect(row()).toMatchObject({ status: 'failed', attempts: 1 })
    },
  )

  it('throws if called twice, or after the handler has returned', async () => {
    const refused: unknown[] = []
    const refuse = (commit: HandlerContext['commit']) => commit([]).catch((error) => refused.push(error))
    const ended = Promise.withResolvers<void>()
    let late: Promise<unknown> = Promise.resolve()
    const { invoke, committer } = await given(async ({ commit }) => {
      const first = commit([])
      await refuse(commit)
      await first
      await refuse(commit)
      late = ended.promise.then(() => refuse(commit))
    })
    expect(await invoke()).toMatchObject({ kept: 0 })
    ended.resolve()
    await late
    expect(refused).toMatchObject([
      { code: 'INVALID_USE', message: 'commit was called while another one is running; await the first one.' },
      {
        code: 'INVALID_USE',
        message: 'commit was called again after it had succeeded; a handler can commit only once.',
      },
      {
        code: 'INVALID_USE',
        message: 'commit was called after its handler had ended; await all work inside the handler.',
      },
    ])
    expect(committer.requests).toHaveLength(1)
  })

  it('is awaited by the consumer if the handler forgets the `await`', async () => {
    const gate = Promise.withResolvers<void>()
    const { invoke, committer, counts } = await given(({ commit }) => void commit([]), gate.promise)
    const answer = invoke()
    for (let turn = 0; turn < 50; turn++) await new Promise((resolve) => setImmediate(resolve))
    gate.resolve()
    expect(await answer).toMatchObject({ kept: 0 })
    expect(committer.requests.length).toEqual(1)
    expect(counts.get('claimLost')).toEqual(undefined)
  })

  it('cannot write follow-up events if the consumer has no `outbox` option', async () => {
    const event = { source: 's', type: 't', key: 'k', data: 1 }
    const { drain, deadLetters } = await given(({ commit }) => commit([], { events: [event] }))
    await drain()
    expect(deadLetters()).toMatchObject([{ rerun: { reason: expect.stringContaining('outbox: createOutbox()') } }])
  })
})
