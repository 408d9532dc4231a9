import { setImmediate as nextTurn } from 'node:timers/promises'
import { PutItemCommand, UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import type { SQSClient } from '@aws-sdk/client-sqs'
import { describe, expect, it } from 'vitest'
import { runningVersionOf } from '../../../../src/handler/define/manifest.ts'
import { createLedger } from '../../../../src/ledger/dynamo-ledger.ts'
import { writeLossResolution } from '../../../../src/ledger/operations/dynamo-verify.ts'
import { discard, pause, redrive, replay } from '../../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import { awsError } from '../../../support/faults/faults.ts'
import { through } from '../../../support/faults/through.ts'
import { createFailureKit } from '../../../support/setups/failure-kit.ts'
import {
  ANN,
  createRecorder,
  LATER,
  startLossySystem,
  startSystemWithVerifier,
} from '../../../support/setups/lossy-system.ts'

const lost = (id: string, ...handlers: string[]) => ({ id, consumer: 'shop', handlers })
const ALL = { select: { all: true }, ...ANN } as const

describe('consumer versions in the ledger', () => {
  it("an invocation does not return until the consumer's handler list is saved", async () => {
    const kit = createFailureKit({ handlers: [createRecorder().handler('pay')] })
    const answer = Promise.withResolvers<void>()
    kit.wire.around = (action, send) => (action === 'UpdateItem' ? answer.promise.then(send) : send())
    await kit.send({ n: 1, type: 'order.placed' })
    let hasEnded = false
    const invoking = kit.invoke().then(() => (hasEnded = true))
    for (let turns = 0; turns < 50; turns++) await nextTurn()
    expect(hasEnded).toBe(false)
    answer.resolve()
    await invoking
  })

  it('`verify` uses the shortest ledger retention of all consumer versions', async () => {
    const handlers = [createRecorder().handler('pay')]
    const world = await startLossySystem({ shop: { handlers } })
    const running = { ...runningVersionOf({ name: 'shop', handlers }), queueUrl: world.queue.url }
    await createLedger({ ...world.ledger, keepDays: 20 }).noteManifest?.(running)
    world.skip(MINUTE)
    await world.deliver({})
    world.skip(21 * DAY)
    expect(await world.check()).toMatchObject({ unknownBecause: { 'too-old': 1 } })
    const stored = (await world.scan(world.ledger.tableName)).filter(({ pk }) => pk?.S === 'manifests')
    for (const { expires } of stored) expect(Number(expires?.N) * 1000).toBeGreaterThan(world.clock.now() + 365 * DAY)
  })

  it("an event's ledger row keeps its original consumer version when a newer version retries the event", async () => {
    const world = await startSystemWithVerifier()
    world.retrying.add('pay 1')
    const id = await world.deliver({ key: '1' })
    const rowOf = async () => (await world.scan(world.ledger.tableName)).find(({ pk }) => pk?.S === id)
    const version = (await rowOf())?.['version']?.S ?? 'none'
    world.retrying.clear()
    world.deploy({ handlers: [world.handler('pay'), world.handler('track', 'parcel.lost')] })
    await world.run(LATER)
    expect(await rowOf()).toMatchObject({ status: { S: 'done' }, version: { S: version } })
  })

  it('`verify` attributes a lost event to the deployed handlers, not to those of a newer canary', async () => {
    const { handler } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay')] } })
    await world.deliver({})
    world.skip(MINUTE)
    world.deploy({ handlers: [handler('charge')] })
    await world.deliver({})
    const id = await world.lose({})
    world.skip(30 * MINUTE)
    const system = {
      ...world.system,
      consumers: world.system.consumers.map((one) => ({ ...one, handlers: ['shop/pay'] })),
    }
    expect((await world.check({ afterSeconds: 60 }, system)).events).toEqual([lost(id, 'shop/pay')])

    // After two hours, it counts as a rollback, so the newer handler is awaited too.
    world.skip(LATER)
    expect((await world.check({}, system)).events).toMatchObject([{ id, handlers: ['shop/charge', 'shop/pay'] }])
  })
})

describe('`verify` still reports a lost event', () => {
  it('if another consumer that shares the ledger table has handled the event', async () => {
    const world = await startSystemWithVerifier()
    const id = await world.lose({})
    const ledger = createLedger(world.ledger)
    const running = runningVersionOf({ name: 'other', handlers: [world.handler('count')] })
    await ledger.noteManifest?.({ ...running, queueUrl: world.queue.url.replace('shop', 'other') })
    const { dynamo } = world.system
    const TableName = world.ledger.tableName
    const done = (await world.scan(TableName)).find(({ sk }) => sk?.S === 'shop/pay')
    const Item = { ...done, pk: { S: id }, sk: { S: 'other/count' }, version: { S: running.version } }
    await dynamo.send(new PutItemCommand({ TableName, Item }))
    await writeLossResolution(world.ledger, 'accepted', { id, queue: 'other.fifo' }, { ...ANN, at: world.clock.now() })
    world.skip(LATER)
    expect(await world.check()).toMatchObject({ events: [lost(id, 'shop/pay')] })
  })

  it('if the event was once dead-lettered for lack of a handler', async () => {
    const { handler, retrying } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay')] } })
    world.deploy({ handlers: [handler('track', 'parcel.lost')] })
    const id = await world.deliver({ key: '1' })
    await world.run(HOUR)
    world.deploy()
    await redrive(world.system, ALL)
    await world.run(MINUTE)
    retrying.add('pay 1')
    const again = { force: true, source: 'shop', handlers: ['shop/pay'], by: 'ann', onEstimate: () => true }
    await replay({ ...world.system, clock: world.clock }, again)
    await world.run()
    world.queue.purge()
    world.skip(4 * HOUR + LATER)
    expect((await world.check()).events).toEqual([{ ...lost(id, 'shop/pay'), key: '1' }])
  })

  it('if an earlier event of its group was redriven and has not run yet', async () => {
    const world = await startSystemWithVerifier()
    world.refusing.add('pay 1')
    await world.deliver({ key: '1', group: 'g' })
    const id = await world.lose({ key: '2', group: 'g' })
    world.skip(LATER)
    await redrive(world.system, ALL)
    expect(await world.check()).toMatchObject({ waiting: 1, events: [lost(id, 'shop/pay')] })
  })

  it('if a pause delays only other events', async () => {
    const { handler } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay'), handler('track', 'parcel.lost')] } })
    await world.deliver({})
    await pause(world.system, { name: 'shop/pay', ...ANN })
    for (const group of ['g', 'h'])
      for (const type of ['parcel.lost', 'order.placed']) await world.lose({ group, type })
    world.skip(LATER)
    expect(await world.check()).toMatchObject({ unaccounted: 2, waiting: 2 })
  })

  it('if an operator acknowledged an earlier loss of the same event', async () => {
    const { handler, refusing } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay', undefined, { onDeadLetter: 'hold' })] } })
    refusing.add('pay 1')
    await world.deliver({ key: '1', group: 'g' })
    const id = await world.write({ key: '2', group: 'g' })
    await world.relayPending()
    world.skip(LATER)
    expect(await world.check({ accept: ANN })).toMatchObject({ noted: { count: 1 } })
    await world.run(MINUTE)
    await discard(world.system, ALL)
    world.queue.purge()
    world.skip(LATER)
    expect((await world.check()).events).toEqual([{ ...lost(id, 'shop/pay'), key: '2' }])
  })
})

describe('`verify` does not report as lost', () => {
  it('a redriven dead letter whose consumer is paused', async () => {
    const world = await startSystemWithVerifier()
    world.refusing.add('pay 1')
    await world.deliver({ key: '1' })
    await pause(world.system, { name: 'shop', ...ANN })
    world.skip(MINUTE)
    await redrive(world.system, ALL)
    await world.run(HOUR)
    world.skip(6 * DAY)
    expect(await world.check()).toMatchObject({ ok: true, waiting: 1 })
  })

  it('a redriven event while an earlier event of its group awaits a retry', async () => {
    const world = await startSystemWithVerifier()
    world.retrying.add('pay 1')
    await world.deliver({ key: '1', group: 'g' })
    world.queue.purge()
    world.refusing.add('pay 2')
    const id = await world.deliver({ key: '2', group: 'g' })
    await world.expire(id)
    await redrive(world.system, ALL)
    world.skip(LATER)
    expect(await world.check()).toMatchObject({ ok: true })
  })

  it('an event that waits in its group for a new, paused handler', async () => {
    const { handler, retrying } = createRecorder()
    const [pay, track] = [handler('pay'), handler('track', 'parcel.lost')]
    const world = await startLossySystem({ shop: { handlers: [pay, track] } })
    retrying.add('pay 1')
    await world.deliver({ key: '1', group: 'g' })
    retrying.clear()
    await world.deliver({ key: '2', group: 'g', type: 'parcel.lost' })
    await pause(world.system, { name: 'shop/mail', ...ANN })
    world.deploy({ handlers: [pay, track, handler('mail')] })
    await world.run(4 * HOUR + LATER)
    expect(await world.check()).toMatchObject({ ok: true, waiting: 1 })
  })

  it('a resent event that was handled after a handler rename', async () => {
    const world = await startSystemWithVerifier()
    await world.lose({})
    world.skip(LATER)
    expect(await world.invoke()).toMatchObject({ unaccounted: 1 })
    await world.check({ repair: ANN })
    world.deploy({ handlers: [world.handler('charge')] })
    await world.run(MINUTE)
    expect(await world.invoke()).toMatchObject({ unaccounted: 0 })
  })
})

describe('`verify`', () => {
  it('reports an event as unknown if the relay has reached only some of its destinations', async () => {
    const world = await startSystemWithVerifier()
    await world.write({ key: 'half' })
    const { dynamo, outboxTable: TableName } = world.system
    const accepted = { UpdateExpression: 'SET accepted = :one', ExpressionAttributeValues: { ':one': { SS: ['q'] } } }
    const Key = { pk: { S: 'K#shop/half' }, sk: { S: '-' } }
    await dynamo.send(new UpdateItemCommand({ TableName, Key, ...accepted }))
    expect(await world.check()).toMatchObject({ unknownBecause: { 'not-recorded': 1 } })
  })

  it.for([
    ['one event', 'event'],
    ['one redriven dead letter', 'letter'],
  ])('reports an incomplete check if IAM denies the ledger lookup for %s', async ([, kind]) => {
    const world = await startSystemWithVerifier()
    world.refusing.add('pay 1')
    const id = await (kind === 'event' ? world.lose({}) : world.deliver({ key: '1' }))
    await redrive(world.system, ALL)
    if (kind === 'letter') await world.expire(id)
    world.skip(LATER)
    const failing = (name: string) =>
      through(world.system.dynamo, (request, send) =>
        request.name === 'Query' && JSON.stringify(request.input).includes(id)
          ? Promise.reject(awsError(name))
          : send(),
      )
    expect(await world.check({}, { ...world.system, dynamo: failing('AccessDeniedException') })).toMatchObject({
      ok: false,
      unchecked: [expect.stringContaining('the events of shop')],
    })
    await expect(world.check({}, { ...world.system, dynamo: failing('TimeoutError') })).rejects.toThrow()
  })

  it('reports a lost, redriven event as unrepaired if SQS rejects the resent message', async () => {
    const world = await startSystemWithVerifier()
    world.refusing.add('pay 1')
    await world.deliver({ key: '1' })
    await redrive(world.system, ALL)
    world.queue.purge()
    world.skip(LATER)
    const send = async ({ input }: { readonly input: { readonly Entries: { readonly Id: string }[] } }) => ({
      Failed: input.Entries.map(({ Id }) => ({ Id, Code: 'InvalidMessageContents', SenderFault: true })),
    })
    const result = await world.check({ repair: ANN }, { ...world.system, sqs: { send } as unknown as SQSClient })
    expect(result).toMatchObject({ repaired: 0, unrepaired: { refused: 1 } })
  })

  it('with `--accept` does not acknowledge lost events that a concurrent scheduled run finds', async () => {
    const world = await startSystemWithVerifier()
    await world.lose({})
    world.skip(LATER)
    await world.invoke()
    const id = await world.lose({})
    let later: unknown
    const dynamo = through(world.system.dynamo, async ({ name }, send) => {
      if (name === 'UpdateItem' && later === undefined) {
        world.skip(DAY)
        later = await world.invoke()
      }
      return send()
    })
    expect(await world.check({ accept: ANN }, { ...world.system, dynamo })).toMatchObject({ noted: { count: 1 } })
    expect((await world.status()).verified?.events).toEqual([lost(id, 'shop/pay')])
  })
})

it("`verify --repair` does not resend a newer event that reuses the lost event's key", async () => {
  const world = await startSystemWithVerifier()
  const id = await world.lose({ key: '1' })
  world.skip(LATER)
  let step: 'scanning' | 'counted' | 'replaced' = 'scanning'
  const replace = async (): Promise<void> => {
    step = 'replaced'
    await world.expire(id)
    await world.deliver({ key: '1' })
  }
  const dynamo = world.dynamoWith(() => step === 'counted' && replace())
  const onProgress = (): void => {
    if (step === 'scanning') step = 'counted'
  }
  const result = await world.check({ repair: ANN, onProgress }, { ...world.system, dynamo })
  expect(result).toMatchObject({ repaired: 0, unrepaired: { gone: 1 } })
})

it('running `verify --repair` twice sends two messages, which SQS does not deduplicate', async () => {
  const world = await startSystemWithVerifier()
  await world.lose({})
  world.skip(LATER)
  for (const _ of [1, 2]) await world.check({ repair: ANN })
  expect(world.queue.depth().visible).toBe(2)
})
