import { GetItemCommand } from '@aws-sdk/client-dynamodb'
import { Stack } from 'aws-cdk-lib'
import { Template } from 'aws-cdk-lib/assertions'
import { EventBus } from 'aws-cdk-lib/aws-events'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { createApp } from '../../support/cdk/cdk.ts'
import { MINUTE } from '../../support/durations.ts'
import { load, programsSince, type Untyped } from '../../support/project/released.ts'
import { createWorld, logger, order } from './world.ts'

const inGroup = (name: string) => order(name, { group: 'ann', sequence: 'auto' })
const namesOf = (claimed: Untyped[]) => claimed.map(({ event }) => event.data.name).sort()

/** Each test also runs on the old release, to prove that the test uses that release's API correctly. */
describe.each(['0.1.0-first-build', 'main'] as const)(
  'code written for release 0.1.0-first-build, running on version %s',
  (version) => {
    const start = async () => {
      // The CLI needs an endpoint. And this release's search for an id has a race, which it loses if reads take no time.
      const world = await createWorld('0.1.0-first-build', 'a DynamoDB emulator')
      const deployed = await world.deploy(version)
      const pulled = deployed.api.createOutbox({ ...deployed.table, delivery: 'pull' })
      const pull = (options = {}) => pulled.pull({ source: 'shop', workerId: 'w', logger, ...options })
      return { ...world, ...deployed, pulled, pull }
    }

    it('can lease events in order with `outbox.pull`', async () => {
      const { pulled, pull, clock } = await start()
      await pulled.transact({ events: [...['g1', 'g2', 'g3', 'g4'].map(inGroup), order('a')] })
      const [one, other] = [pull(), pull()]
      const lapsed = (await Promise.all([one.claim({ limit: 9 }), other.claim({ limit: 9 })])).flat()
      expect(namesOf(lapsed)).toEqual(['a', 'g1'])
      expect(await other.claim()).toEqual([])
      clock.skip(2 * MINUTE)
      const again = await other.claim({ limit: 9 })
      expect(again).toMatchObject([{ claims: 2 }, { claims: 2 }])
      const withSlowClock = { ...lapsed[0], hold: { ...lapsed[0].hold, lease: again[0].lease } }
      expect([await one.acknowledge(lapsed[0]), await one.acknowledge(withSlowClock)]).toEqual([false, false])
      for (const claimed of again) expect(await other.acknowledge(claimed)).toBe(true)
      for (const name of ['g2', 'g3', 'g4']) {
        const claimed = await one.claim({ limit: 9 })
        expect(namesOf(claimed)).toEqual([name])
        clock.skip(50_000)
        const renewed = await one.renew(claimed[0])
        clock.skip(50_000)
        expect(await one.acknowledge(renewed)).toBe(true)
      }
      expect(await one.claim()).toEqual([])
    })

    it('can release, retry or dead-letter an event leased with `outbox.pull`', async () => {
      const { api, table, system, pulled, pull, clock, redrive } = await start()
      const [{ id }] = (await pulled.transact({ events: [order('a')] })).events
      const puller = pull({ maxClaims: 2 })
      const next = async () => (await puller.claim())[0]
      expect(await puller.release(await next())).toBe(true)
      expect(await puller.fail(await next(), 'no answer')).toEqual({ status: 'retrying', due: clock.now() + 5000 })
      expect(await next()).toBeUndefined()
      clock.skip(5000)
      expect(await puller.fail(await next(), 'no answer')).toEqual({ status: 'dead' })
      expect(await api.resolveIds(system, [id.slice(0, 8)])).toEqual([id])
      expect(await redrive({ handler: 'pull' })).toMatchObject({ done: 1 })
      const note = { life: clock.now(), handlers: ['shop/mail'] }
      expect(await puller.deadLetter(await next(), 'no address', note)).toBe(true)
      expect([await api.redriveRow(table, id), await api.redriveRow(table, id)]).toEqual([
        { status: 'redriven' },
        { status: 'not-dead' },
      ])
      expect(await next()).toMatchObject({ claims: 1, note })
    })

    it("can handle `delivery: 'pull'` events with runPullWorker", async () => {
      const { api, system, endpoint, pulled, pull, work, finished } = await start()
      await pulled.transact({ events: [inGroup('g1'), inGroup('g2')] })
      const named = { ...system, pullSources: ['shop'] }
      expect((await api.readStatus(named)).pull).toMatchObject([{ source: 'shop', count: 2 }])
      expect((await api.listRows(named, { state: 'pull' })).rows).toMatchObject([{ group: 'ann' }, { group: 'ann' }])

      const env = {
        AWS_ENDPOINT_URL: endpoint,
        AWS_REGION: 'eu-central-1',
        AWS_ACCESS_KEY_ID: 'test',
        AWS_SECRET_ACCESS_KEY: 'test',
      }
      for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value)
      onTestFinished(() => void vi.unstubAllEnvs())
      const { runCli } = await load(version, 'src/cli/run-cli.ts')
      const type = async (...words: string[]) => {
        const out = vi.fn()
        const io = { out, err: () => {}, env, columns: 80, signal: new AbortController().signal }
        await runCli([...words, '--json', '--outbox-table', system.outboxTable, '--pull-source', 'shop'], io, '0')
        return JSON.parse(out.mock.calls.join(''))
      }
      expect(await type('status')).toMatchObject({ pull: [{ count: 2 }] })
      expect((await type('list', '--state', 'pull')).rows).toHaveLength(2)

      await work((options) => api.runPullWorker({ ...options, pull: pull({ leaseSeconds: 300 }) }))
      expect(finished('mail')).toEqual(['g1', 'g2'])
    })

    it('can redrive DLQ messages with redriveMessage and redriveMessages', async () => {
      const { api, sqs, queues, troubles, write, deliver, finished, deadLetters } = await start()
      for (const name of ['a', 'g1', 'g2']) troubles.set(name, 'dead')
      const [{ id }] = (await write(order('a'), inGroup('g1'), inGroup('g2'))).events
      await deliver()
      troubles.clear()
      const queue = { client: sqs.client, ...queues }
      expect(await api.redriveMessage(queue, { id, handler: 'shop/mail' })).toEqual({ redriven: 1, failed: 0, left: 2 })
      await deliver()
      const isKnown = ({ reason }: Untyped) => api.failureKind(reason) === 'no such address'
      expect(await api.redriveMessages(queue, isKnown)).toEqual({ redriven: 2, failed: 0, left: 0 })
      await deliver()
      expect(finished('mail')).toEqual(['a', 'g1', 'g2'])
      expect(finished('ship')).toHaveLength(3)
      expect(await deadLetters()).toEqual([])
    })

    it('applies a transaction only once when it is repeated with the same `token`', async () => {
      const { outbox, system } = await start()
      const item = { TableName: system.outboxTable, Key: { pk: { S: 'counter' }, sk: { S: '-' } } }
      const Update = { ...item, UpdateExpression: 'ADD n :one', ExpressionAttributeValues: { ':one': { N: '1' } } }
      for (const token of ['first', 'first', 'second']) await outbox.transact({ writes: [{ Update }], token })
      expect((await system.dynamo.send(new GetItemCommand(item))).Item?.['n']).toEqual({ N: '2' })
    })

    it('can still use the old options and result shapes of processOnce', async () => {
      const { api, ledger, outbox, clock } = await start()
      const once = (life: number, run: (context: Untyped) => unknown) =>
        api.processOnce(ledger, { consumer: 'shop', handler: 'own', eventId: 'e', life, outbox, clock, logger }, run)
      const fail = () => Promise.reject(api.permanentError('no'))
      expect(await (await once(5, fail)).bury()).toBe(true)
      expect(await once(5, fail)).toEqual({ status: 'dead' })
      const { result } = await once(6, ({ commit }) => commit([], { events: [order('next')] }))
      const [first] = result
      expect(first.inserted).toEqual(true)
      expect(result.length).toEqual(1)
      expect(result.map(({ id }: Untyped) => id)).toEqual([result[0].id])
    })

    it('can pass a custom ledger and plain handler objects to createConsumer', async () => {
      const { api, app, queue, deploy, troubles, write, sweep, consume, finished, sqs, clock } = await start()
      const { ledger } = await deploy('0.1.0-first-build')
      const handlers = app.handlers.map(({ type, name, maxAttempts, backoff, run }) => ({
        type,
        name,
        maxAttempts,
        backoff,
        run,
      }))
      const consumer = api.createConsumer({ ...app, queue, ledger, handlers })
      troubles.set('dead', 'dead').set('failed', 'retry')
      const [{ id }] = (await write(order('crashed'), order('dead'), order('failed'))).events
      await ledger.claim({ ...handlers[1], id, name: 'shop/mail', life: 0, lease: clock.now(), alone: false })
      for (let delivery = 0; delivery < 3; delivery++) {
        await sweep()
        await consume(consumer)
        troubles.clear()
      }
      expect(finished('mail').sort()).toEqual(['crashed', 'failed'])
      const [copy] = sqs.deadLetters.receive(1)
      expect(api.decodeBody(copy?.body).own).toBe(true)
      sqs.queue.accept({
        MessageBody: copy?.body ?? '',
        MessageGroupId: 'g',
        MessageAttributes: copy?.attributes ?? {},
      })
      await consume(consumer)
      expect(finished('mail').at(-1)).toEqual('dead')
      expect(finished('ship').length).toEqual(3)
    })

    it('can pass plain objects as route destinations in CDK', async () => {
      const { TransactionalOutbox } = await load(version, 'cdk/index.ts')
      const stack = new Stack(createApp(), 'Stack')
      const to = [
        { name: 'orders', queue: new Queue(stack, 'Queue', { fifo: true }) },
        { name: 'all', eventBus: new EventBus(stack, 'Bus') },
      ]
      new TransactionalOutbox(stack, 'Outbox', { routes: [{ to }] })
      const template = JSON.stringify(Template.fromStack(stack).toJSON()).replaceAll('\\', '')
      for (const text of [
        '"kind":"sqs","name":"orders"',
        '"kind":"event-bus","name":"all"',
        'sqs:SendMessage',
        'events:PutEvents',
      ])
        expect(template).toContain(text)
    })
  },
)

it.each(programsSince('0.1.0-second-build'))(
  'the current consumer accepts a ledger object created by release %s',
  async (release) => {
    const { deploy, troubles, finished } = await createWorld(release)
    const [old, now] = [await deploy(release), await deploy('main')]
    const consumer = now.api.createConsumer({
      ...now.app,
      queue: old.queue,
      ledger: old.ledger,
      handlers: old.app.handlers,
    })
    troubles.set('a', 'dead')
    await now.write(order('a'))
    await now.sweep()
    await now.consume(consumer)
    troubles.clear()
    expect(await now.redrive()).toMatchObject({ done: 1 })
    await now.consume(consumer)
    expect(finished('ship')).toEqual(['a'])
    expect(finished('mail')).toEqual(['a'])
    expect(await now.deadLetters()).toEqual([])
  },
)
