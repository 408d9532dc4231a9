import { DeleteItemCommand, DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { SQSClient } from '@aws-sdk/client-sqs'
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { on, permanentError } from '../../../src/consumer/index.ts'
import { discard, discardRelated, forget, pause, readStatus, redrive, replay, verify } from '../../../src/ops/index.ts'
import { judgeFindings } from '../../../src/ops/verify/format-findings.ts'
import { EXIT, runCommand } from '../../support/command-line.ts'
import { DAY, HOUR } from '../../support/durations.ts'
import { awsError } from '../../support/faults/faults.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'
import { commandName } from '../../support/services/fast-client.ts'
import { startSystemWithCli } from '../../support/setups/system-with-cli.ts'

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

const WHY = { by: 'ann', reason: 'test' }
const onEstimate = () => true

/** The data of an event says what its handler does. */
async function openShop() {
  const pay = on(
    'order.placed',
    'pay',
    async ({ data }, ctx) => {
      if (data === 'fail') throw permanentError('refused')
      const deliverAt = new Date(world.clock.now() + 20 * DAY)
      if (data === 'address') await ctx.commit([], { events: [{ source: 'shop', type: 'remind', data, deliverAt }] })
    },
    { replayable: true },
  )
  const world = await startSystemWithCli(engine.client, { shop: { handlers: [pay] } })
  const order = async (data: string, group?: string) => {
    const id = await world.write({ data, group })
    await world.run()
    return id
  }
  return { ...world, order }
}

/** Fails the requests of all clients whose action and input match. Returns a function that ends this. */
function refuse(request: RegExp, error = awsError('AccessDeniedException')): () => void {
  const spies = [DynamoDBClient.prototype, SQSClient.prototype].map((prototype) => {
    const client = prototype as unknown as { send: (command: { readonly input: object }) => Promise<unknown> }
    const { send } = client
    return vi.spyOn(client, 'send').mockImplementation(function (this: unknown, ...args) {
      const isRefused = request.test(`${commandName(args[0])} ${JSON.stringify(args[0].input)}`)
      return isRefused ? Promise.reject(error) : Reflect.apply(send, this, args)
    })
  })
  const end = (): void => {
    for (const spy of spies) spy.mockRestore()
  }
  onTestFinished(end)
  return end
}

describe('`forget`, if a handler has set a timer with the data', () => {
  const LINE = 'forget shop --group customer-9 --yes'

  it('exits with 1, and names the flags that erase the timer', async () => {
    const { type, order, search } = await openShop()
    await order('address', 'customer-9')

    for (const line of [LINE, LINE]) {
      const { code, words } = await type(line)
      expect([code, words]).toEqual([EXIT.incomplete, expect.stringContaining('Add --related --undelivered')])
    }
    expect((await type(`${LINE} --related --undelivered`)).code).toBe(EXIT.ok)
    expect((await type(LINE)).code).toBe(EXIT.ok)
    expect(await search('address')).toEqual([])
  })

  it('exits with 0 for --no-related, and leaves the timer', async () => {
    const { type, order, search } = await openShop()
    await order('address', 'customer-9')
    expect((await type(`${LINE} --no-related`)).code).toBe(EXIT.ok)
    expect(await search('address')).toEqual(['outbox'])
  })

  it('has a remnant in the library, unless `related` is false', async () => {
    const { system, order } = await openShop()
    const id = await order('address', 'customer-9')
    expect((await forget(system, { id }, { ...WHY, onEstimate })).remains).toMatchObject([{ where: 'outbox' }])
    expect((await forget(system, { id }, { ...WHY, onEstimate, related: false })).remains).toBeUndefined()
  })
})

describe('if a ledger cannot be listed', () => {
  const LINES = ['status', 'dead-letters', 'redrive --all --yes', 'discard --handler shop/pay --reason test --yes']
  const noIndex = awsError('ValidationException', { message: 'The table does not have the specified index: open' })

  it.each([
    ['its table is denied', /"shop-/, undefined, /dynamodb:Query/],
    ['its index is denied', /"IndexName":"open"/, undefined, /dynamodb:Query/],
    ['it has no index', /"IndexName":"open"/, noIndex, /no index `open`/],
  ])('the commands exit with 1: %s', async (_, request, error, cause) => {
    const { type, order, system, clock } = await openShop()
    await order('fine')
    // No sweeper runs here, which `status` reports too.
    const unread = async () => (await readStatus({ ...system, clock })).concerns.filter(({ kind }) => kind === 'unread')

    const allow = refuse(request, error)
    for (const line of LINES)
      expect(await type(line), line).toMatchObject({ code: EXIT.incomplete, words: expect.stringMatching(cause) })
    expect(await unread()).toMatchObject([{ text: expect.stringMatching(cause) }])

    allow()
    for (const line of LINES.slice(1)) expect((await type(line)).code, line).toBe(EXIT.ok)
    expect(await unread()).toEqual([])
  })
})

describe('a command that changes data refuses if a read is denied', () => {
  const REPLAY = 'replay --source shop --handler shop/pay --yes'

  it.each([
    [REPLAY, /^BatchGetItem.*"shop-/, 'dynamodb:BatchGetItem on table shop-'],
    [REPLAY, /"IndexName":"open"/, 'dynamodb:Query on index `open` of table shop-'],
    ['redrive ID --yes', /^Query.*"shop-/, 'dynamodb:Query on table shop-'],
    ['redrive PREFIX --yes', /^Scan.*"shop-/, 'dynamodb:Scan on table shop-'],
    ['discard ID --reason test --yes', /^Query.*"shop-/, 'dynamodb:Query on table shop-'],
    ['forget shop --group g --yes', /^Scan.*"shop-/, 'dynamodb:Scan on table shop-'],
    [
      'discard --handler shop/pay --retrying --reason test --yes',
      /^GetQueueAttributes.*shop\.fifo/,
      'on queue shop.fifo',
    ],
    ['pause shop/pay --yes', /^GetQueueAttributes/, 'sqs:GetQueueAttributes on queue shop.fifo'],
    ['verify --repair --yes', /^Query.*"shop-/, 'dynamodb:Query on table shop-'],
  ])('%s, without %s', async (command, request, permission) => {
    const { type, order, scan, ledger, queue } = await openShop()
    await order('fine', 'g')
    const id = await order('fail')
    const line = command.replace('PREFIX', id.slice(0, 8)).replace('ID', id)
    const before = await scan(ledger.tableName)

    const allow = refuse(request)
    expect(await type(line)).toMatchObject({ code: EXIT.refused, words: expect.stringContaining(permission) })
    allow()
    expect(await scan(ledger.tableName)).toEqual(before)
    expect(queue.receive(1)).toEqual([])
    expect((await type(line)).code).toBe(EXIT.ok)
  })

  it('`forget` says if it has already erased something, and a second run finishes', async () => {
    const { type, order, search } = await openShop()
    const line = `forget ${await order('fail')} --yes`

    const allowLedger = refuse(/^Query.*"shop-/)
    expect(await type(line)).toMatchObject({ code: EXIT.refused, words: expect.not.stringContaining('halfway') })
    allowLedger()

    const allowQueue = refuse(/^ReceiveMessage/)
    expect(await type(line)).toMatchObject({
      code: EXIT.refused,
      words: expect.stringMatching(/stopped halfway.* sqs:ReceiveMessage/),
    })
    allowQueue()
    expect(await search('fail')).toHaveLength(1)

    expect((await type(line)).code).toBe(EXIT.ok)
    expect(await search('fail')).toEqual([])
  })

  it('`pause` changes no ledger if it may read only the first', async () => {
    const { system, scan, ledger } = await openShop()
    const other = await openShop()
    const workers = { ...system, consumers: [], ledgerTables: [ledger.tableName, other.ledger.tableName] }
    const pauseAll = () => pause(workers, { ...WHY, name: 'unknown' })
    const before = await scan(ledger.tableName)

    const allow = refuse(new RegExp(`^Query(?=.*"pause").*"${other.ledger.tableName}"`))
    await expect(pauseAll()).rejects.toThrow(/^Missing permission/)
    allow()
    expect(await scan(ledger.tableName)).toEqual(before)
    expect((await pauseAll()).pauses).toHaveLength(2)
  })

  it('so does the library, while a plain `verify` says what it has skipped', async () => {
    const { system, order } = await openShop()
    const id = await order('fail')
    refuse(/^(Query|BatchGetItem).*"shop-/)

    for (const change of [
      () => replay(system, { ...WHY, source: 'shop', handlers: ['shop/pay'], onEstimate }),
      () => redrive(system, { ...WHY, select: { all: true } }),
      () => discard(system, { ...WHY, select: { all: true } }),
      () => discardRelated(system, { id }, WHY),
      () => forget(system, { id }, WHY),
      () => pause(system, { ...WHY, name: 'shop/pay' }),
      () => verify(system, { accept: WHY, onEstimate }),
    ])
      await expect(change()).rejects.toMatchObject({
        name: 'AccessDeniedException',
        message: expect.stringMatching(/^Missing permission: dynamodb:\w+ on /),
      })
    expect(await verify(system, { onEstimate, afterSeconds: 0 })).toMatchObject({
      ok: false,
      unchecked: [expect.any(String)],
    })
  })
})

it('a blank list of ids, as from "$(cat ids.txt)", selects nothing', async () => {
  const { order, where, scan, ledger, queue } = await openShop()
  await order('fine')
  await order('fail')
  const before = await scan(ledger.tableName)

  for (const line of ['redrive', 'discard', 'discard --related', 'discard --unfinished', 'replay'])
    for (const ids of ['', ' \r\n', '""']) {
      const flags = ['--handler', 'shop/pay', '--reason', 'test', '--yes', ...where]
      const [name = '', ...scope] = line.split(' ')
      expect((await runCommand([name, ids, ...scope, ...flags])).code, `${line} ${ids}`).not.toBe(EXIT.ok)
    }
  expect(await scan(ledger.tableName)).toEqual(before)
  expect(queue.receive(1)).toEqual([])
})

it('`verify` is not ok an hour after a purge', async () => {
  const { type, order, write, relayPending, skip, queue, clock } = await openShop()
  await order('fine')
  for (let n = 0; n < 20; n++) await write({})
  await relayPending()
  skip(HOUR)
  const now = vi.spyOn(Date, 'now').mockReturnValue(clock.now())
  onTestFinished(() => now.mockRestore())

  expect((await type('verify')).code).toBe(EXIT.ok)
  queue.purge()
  const { code, out } = await type('verify --json')
  expect([code, JSON.parse(out).ok]).toEqual([EXIT.incomplete, false])
})

it('the verdict of `verify` does not account for every event if a handler was skipped', () => {
  const result = { ok: true, checked: 5, unaccounted: 0, events: [], waiting: 0, unknown: 0, skipped: {} }
  expect(judgeFindings(result).text).toBe('Every event is accounted for')
  expect(judgeFindings({ ...result, skipped: { 'shop/pay': 2 } })).toEqual({
    mood: 'warning',
    text: expect.stringContaining('not every handler'),
  })
})

it('`replay` says if its period reaches past what the outbox table keeps', async () => {
  const { type, order, system, scan, skip, clock } = await openShop()
  const young = await type('replay --source shop --handler shop/pay --from 30d --scan')
  expect(young.code).toBe(EXIT.ok)

  await order('fine')
  const { outboxTable: TableName } = system
  for (const { pk, sk } of await scan(TableName))
    await engine.client.send(new DeleteItemCommand({ TableName, Key: { pk, sk } as never }))
  skip(24 * DAY)

  const expired = { replayed: 0, whole: false, unchecked: [expect.stringContaining('keepRelayed')] }
  const ago = (days: number): number => clock.now() - days * DAY
  for (const target of [{ handlers: ['shop/pay'] }, { handle: () => {} }]) {
    const run = (period: object) => replay(system, { ...WHY, source: 'shop', onEstimate, ...target, ...period })
    expect(await run({ from: ago(25) })).toMatchObject(expired)
    expect(await run({ to: ago(23) })).toMatchObject(expired)
    expect(await run({ from: ago(21) })).toMatchObject({ whole: true })
  }

  const now = vi.spyOn(Date, 'now').mockReturnValue(clock.now())
  onTestFinished(() => now.mockRestore())
  for (const flags of ['--yes', '--scan', '--missing --yes']) {
    const line = `replay --source shop --handler shop/pay ${flags} --from`
    const { code, words } = await type(`${line} 26d`)
    expect([code, words], flags).toEqual([EXIT.incomplete, expect.stringContaining('Not checked: events')])
    expect(words).not.toContain('Run the command again')
    expect((await type(`${line} 21d`)).code, flags).toBe(EXIT.ok)
  }
})
