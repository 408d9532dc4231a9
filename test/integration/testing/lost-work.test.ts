import { afterAll, describe, expect, it, onTestFinished } from 'vitest'
import { createLedger, type HandlerContext, on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { type LocalAws, startLocalAws, waitFor } from '../../../src/testing/index.ts'
import { nativeClient } from '../../../src/transaction/dynamo-session.ts'
import { runWorker } from '../../../src/worker/index.ts'

const QUIET = { info: () => {}, warn: () => {}, error: () => {} }
const LOST = /ship threw after `ctx.commit`, or called it twice.* Commit once, as the last step/

const put = (id: string, more = {}) => ({ Put: { TableName: 'lines', Item: { id }, ...more } })
const LINES = [put('a'), put('b')]

type Work = (context: HandlerContext) => Promise<unknown>

const LOSING: Record<string, Work> = {
  'commits for each line': async ({ commit }) => {
    for (const line of LINES) await commit([line])
  },
  'catches the error of its second commit': async ({ commit }) => {
    for (const line of LINES) await commit([line]).catch(() => {})
  },
  'settles two commits together': ({ commit }) => Promise.allSettled(LINES.map((line) => commit([line]))),
  'throws after its commit': ({ commit }) => commit(LINES).then(() => Promise.reject(new Error('no mail'))),
}

const SOUND: Record<string, Work> = {
  'commits all lines at once': ({ commit }) => commit(LINES),
  'commits again after a failed condition': ({ commit }) =>
    commit([put('c', { ConditionExpression: 'attribute_exists(id)' })]).catch(() => commit(LINES)),
}

const WORKS = { ...LOSING, ...SOUND }
let runs = 0
const ship = on('placed', 'ship', async ({ data }, context) => {
  await WORKS[String(data)]?.(context).finally(() => runs++)
})

const start = (alwaysRetry = false) => startLocalAws({ tables: { lines: ['id'] }, alwaysRetry, setEnv: false })
const tableOf = (aws: LocalAws) => ({ documentClient: nativeClient(aws.dynamo), tableName: aws.outboxTable })
const publish = (aws: LocalAws, data: string) =>
  createOutbox(tableOf(aws)).transact({ events: [{ source: 'shop', type: 'placed', data }] })

describe.each([false, true])('with alwaysRetry: %s,', async (alwaysRetry) => {
  const aws = await start(alwaysRetry)
  afterAll(aws.stop)
  await aws.deliverTo({ name: 'shipping', handlers: [ship], logger: QUIET })

  it.each(Object.keys(LOSING))('a handler that %s fails `idle` once, and `runHandler`', async (data) => {
    await publish(aws, data)
    await expect(aws.idle()).rejects.toMatchObject({ code: 'INVALID_USE', message: expect.stringMatching(LOST) })
    await expect(aws.runHandler(ship, { data })).rejects.toThrow(/no mail|once/)
    await aws.idle()
  })

  it.each(Object.keys(SOUND))('a handler that %s passes', async (data) => {
    await publish(aws, data)
    await aws.idle()
    expect((await aws.runHandler(ship, { data })).items).toEqual(LINES)
  })
})

it('a late commit of a failed run is no loss, because the event is retried', async () => {
  await using aws = await start()
  const contexts: HandlerContext[] = []
  const fail = on('placed', 'ship', (_, context) => {
    if (contexts.push(context) === 1) throw new Error('no mail')
  })
  await aws.deliverTo({ name: 'shipping', handlers: [fail], logger: QUIET })
  await publish(aws, '')
  await aws.advanceTime(1000)
  await expect(contexts[0]?.commit(LINES)).rejects.toThrow('had ended')
  await aws.advanceTime(10_000)
  expect(contexts).toHaveLength(2)
})

it('a loss fails `advanceTime`, and a commit after the end of `runHandler` fails `stop` once', async () => {
  await using aws = await start()
  await aws.deliverTo({ name: 'shipping', handlers: [ship], logger: QUIET })
  await publish(aws, 'commits for each line')
  await expect(aws.advanceTime(1000)).rejects.toThrow(LOST)

  const contexts: HandlerContext[] = []
  await aws.runHandler(
    on('placed', 'ship', (_, context) => void contexts.push(context)),
    { data: {} },
  )
  await expect(contexts[0]?.commit(LINES)).rejects.toThrow('had ended')
  await expect(aws.stop()).rejects.toThrow(LOST)
  await expect(fetch(aws.address.sqsEndpoint)).rejects.toThrow('fetch failed')
})

it("a worker's handler fails the test in the same cases", async () => {
  await using aws = await start()
  const outbox = createOutbox({ ...tableOf(aws), delivery: 'worker' })
  const ledger = createLedger({ ...tableOf(aws), tableName: aws.ledgerTable })
  const stopping = new AbortController()
  const options = { ...tableOf(aws), ledger, source: 'shop', logger: QUIET, idleSeconds: 1 }
  const worker = runWorker({ ...options, name: 'shipping', handlers: [ship], signal: stopping.signal })
  onTestFinished(() => stopping.abort())

  for (const data of Object.keys(WORKS)) {
    const before = runs
    await outbox.transact({ events: [{ source: 'shop', type: 'placed', data }] })
    await waitFor(() => runs > before)
    const outcome = () => aws.idle().then(() => 'passed', String)
    await expect.poll(outcome).toMatch(data in LOSING ? LOST : 'passed')
  }
  stopping.abort()
  await worker
})
