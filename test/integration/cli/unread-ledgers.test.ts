import { randomBytes, randomUUID } from 'node:crypto'
import {
  CreateTableCommand,
  DeleteItemCommand,
  DynamoDBClient,
  PutItemCommand,
  ScanCommand,
} from '@aws-sdk/client-dynamodb'
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { on, permanentError } from '../../../src/consumer/index.ts'
import { discard, discardRelated, forget, listDeadLetters, redrive } from '../../../src/ops/index.ts'
import { NO_LEDGER } from '../../../src/ops/show/list-retries.ts'
import { createSqsPublisher, createSweeper } from '../../../src/relay/index.ts'
import { createTableInput, LEDGER_TABLE } from '../../../src/table/definition.ts'
import { EXIT, runCommand } from '../../support/command-line.ts'
import { DAY } from '../../support/durations.ts'
import { awsError } from '../../support/faults/faults.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'
import { enlargeAll } from '../../support/setups/large-table.ts'
import { startSystemWithCli } from '../../support/setups/system-with-cli.ts'

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

const WHY = { by: 'ann', reason: 'test' }

async function type(line: string, where: readonly string[], signal?: AbortSignal) {
  const { code, out, err } = await runCommand([...line.split(' '), ...where], {}, signal)
  return { code, out, said: (out + err).replace(/\s+/g, ' ') }
}

/** Lets `answer` replace the response to a request of any client. */
function intercept(answer: (command: unknown) => Promise<unknown> | false): void {
  const { send } = DynamoDBClient.prototype
  const spy = vi.spyOn(DynamoDBClient.prototype, 'send').mockImplementation(function (this: unknown, ...args) {
    return answer(args[0]) || Reflect.apply(send, this, args)
  })
  onTestFinished(() => spy.mockRestore())
}

describe('with --outbox-table but no consumer', () => {
  const NOT_CHECKED = `Not checked: ${NO_LEDGER}.`

  async function openShop() {
    const pay = on('order.placed', 'pay', () => Promise.reject(permanentError('refused')))
    const world = await startSystemWithCli(engine.client, { shop: { handlers: [pay] } })
    const id = await world.write({ key: 'k' })
    await world.run()
    return { ...world, id, onlyTable: world.where.slice(0, 2) }
  }

  it.each([
    ['dead-letters', EXIT.ok],
    ['dead-letters --limit 5', EXIT.ok],
    ['dead-letters --handler sqs', EXIT.ok],
    ['dead-letters --handler relay --handler shop/pay', EXIT.ok],
    ['redrive --all', EXIT.ok],
    ['redrive --all --yes', EXIT.ok],
    ['redrive ID', EXIT.incomplete],
    ['discard --all --reason test', EXIT.ok],
    ['discard ID --reason test --yes', EXIT.incomplete],
  ])('`%s` says what it has not read', async (command, code) => {
    const { id, where, onlyTable, system } = await openShop()
    const line = command.replace('ID', id)
    const ran = await type(line, onlyTable)
    expect(ran).toMatchObject({ code, said: expect.stringContaining(NOT_CHECKED) })
    expect(ran.said).not.toMatch(/No dead letters|may be handled|left out/)
    expect(JSON.parse((await type(`${line} --json`, onlyTable)).out).unchecked).toEqual([NO_LEDGER])

    const ledger = ['--ledger-table', system.consumers[0]?.ledgerTable ?? '']
    for (const named of [[...onlyTable, ...ledger], where])
      expect((await type(line.replace(' --yes', ''), named)).said).not.toContain(NOT_CHECKED)
  })

  it.each(['dead-letters', 'redrive', 'discard --reason test'])('`%s` needs no ledger for dead rows', async (line) => {
    const { onlyTable } = await openShop()
    for (const handler of ['relay', 'worker'])
      expect(await type(`${line} --handler ${handler}`, onlyTable)).toMatchObject({
        code: EXIT.ok,
        said: expect.not.stringContaining('Not checked'),
      })
  })

  it.each(['--related', '--unfinished'])('`discard %s` says so too, and exits with 1', async (flag) => {
    const { id, onlyTable } = await openShop()
    for (const ids of [id, [randomUUID(), randomUUID(), randomUUID()].join(' ')])
      expect(await type(`discard ${ids} ${flag} --reason test`, onlyTable)).toMatchObject({
        code: EXIT.incomplete,
        said: expect.stringContaining(NOT_CHECKED),
      })
  })

  it('a filter that matches no dead row still points to the others', async () => {
    const { id, onlyTable, system, write, clock, skip, queue } = await openShop()
    await write({ key: 'unrouted' })
    skip(DAY)
    const routes = [{ source: 'billing', to: createSqsPublisher({ client: system.sqs, queueUrl: queue.url }) }]
    await createSweeper({ client: system.dynamo, tableName: system.outboxTable, routes, clock })()

    const { said } = await type('dead-letters --failure typo', onlyTable)
    expect(said).toContain('could not look everywhere. The selection has left out 1 event.')
    expect(said).toContain(NOT_CHECKED)
    expect((await type(`dead-letters --cause ${id}`, onlyTable)).said).not.toContain('left out')
    expect((await type(`discard ${id} --related --handler worker --reason test`, onlyTable)).said).not.toContain(
      NOT_CHECKED,
    )
  })

  it.each(['dead-letters', 'redrive'])('`%s` says if --handler names a place that is unknown', async (command) => {
    const { where, onlyTable, system } = await openShop()
    const withLedger = [...onlyTable, '--ledger-table', system.consumers[0]?.ledgerTable ?? '']
    const onlyConsumer = where.slice(2)
    for (const [handler, named, flag] of [
      ['sqs', withLedger, '(--consumer)'],
      ['relay', onlyConsumer, '(--outbox-table)'],
      ['relay --handler shop/pay', onlyConsumer, '(--outbox-table)'],
      ['worker', onlyConsumer, '(--outbox-table)'],
    ] as const) {
      const line = `${command} --handler ${handler}`
      const { code, said } = await type(line, where)
      expect(await type(line, named)).toMatchObject({ code, said: expect.stringContaining(flag) })
      expect(said).not.toContain('Not checked')
      expect((await type(`${command} --handler shop/pay`, named)).said).not.toContain('Not checked')
    }
  })

  it('an event that only a ledger has is not just called unknown', async () => {
    const { id, where, onlyTable } = await openShop()
    enlargeAll()
    for (const line of [`redrive ${id.slice(0, 8)}`, `show ${id}`, `discard ${id} --related --reason test`]) {
      expect(await type(line, onlyTable), line).toMatchObject({
        code: EXIT.refused,
        said: expect.stringMatching(/Not checked: .*--consumer/),
      })
      expect((await type(line, where)).code, line).toBe(EXIT.ok)
    }

    for (const line of ['redrive 00000000a', 'show shop other', 'discard shop other --related --reason test']) {
      expect((await type(line, onlyTable)).said, line).toContain('Not checked')
      expect((await type(line, where)).said, line).not.toContain('Not checked')
    }
  })

  it('the library says so too', async () => {
    const { system } = await openShop()
    const bare = { ...system, consumers: [] }
    expect((await listDeadLetters(bare)).unchecked).toEqual([NO_LEDGER])
    for (const action of [redrive, discard])
      expect((await action(bare, { ...WHY, select: { all: true } })).unchecked).toEqual([NO_LEDGER])
  })
})

describe('on day 9, when the outbox row of an event has expired', () => {
  /** The handler of `order/17` has set a timer for day 20. */
  async function openShop({ isLarge, group }: { isLarge: boolean; group?: string }) {
    const reminded: unknown[] = []
    const pay = on('order.placed', 'pay', async ({ data }, ctx) => {
      const deliverAt = new Date(world.clock.now() + 20 * DAY)
      if (data === 'secret') await ctx.commit([], { events: [{ source: 'shop', type: 'remind', data, deliverAt }] })
    })
    const remind = on('remind', 'remind', ({ data }) => void reminded.push(data))
    const world = await startSystemWithCli(engine.client, { shop: { handlers: [pay, remind] } })
    const { outboxTable } = world.system
    const { client, tableName: TableName } = world.ledger

    const expire = async (id: string) => {
      for (const row of await world.scan(outboxTable))
        if (row['type']?.S !== 'remind' && JSON.stringify(row).includes(id))
          await client.send(new DeleteItemCommand({ TableName: outboxTable, Key: { pk: row.pk, sk: row.sk } as never }))
    }
    const order = async (data: string) => {
      const id = await world.write({ key: 'order/17', data, group })
      await world.run()
      return id
    }

    const first = await order('secret')
    const sequence = Number((await world.scan(outboxTable)).find(({ pk }) => pk?.S?.startsWith('G#'))?.sk?.S)
    await expire(first)

    // Puts four rows of 350 KB before the event's row, so that the first page of a scan does not reach it.
    while (isLarge) {
      const { Items = [] } = await client.send(new ScanCommand({ TableName, Limit: 4 }))
      const isBehind = Items.length === 4 && !JSON.stringify(Items).includes(first)
      for (const item of isBehind ? Items : [])
        await client.send(new PutItemCommand({ TableName, Item: { ...item, filler: { B: randomBytes(350_000) } } }))
      if (isBehind) break
      await client.send(new PutItemCommand({ TableName, Item: { pk: { S: randomUUID() }, sk: { S: 'other/job' } } }))
    }

    // With a group, the day stays, so that the next event gets the same sequence number.
    if (group === undefined) world.skip(9 * DAY)
    return {
      ...world,
      first,
      sequence,
      order,
      expire,
      type: (line: string, signal?: AbortSignal) => type(line, world.where, signal),
      hasSecret: async () => JSON.stringify(await world.scan(outboxTable)).includes('secret'),
    }
  }

  const WARNING = /Not checked: error texts and effects, such as timers, of earlier events .* Add --scan/
  const warningsIn = ({ said }: { said: string }) => said.split('of earlier events with this key').length - 1

  describe.each([
    ['key', undefined],
    ['sequence number', 'customer-9'],
  ])('`forget` by a reused %s', (_, group) => {
    async function reuse(isLarge: boolean) {
      const shop = await openShop({ isLarge, ...(group && { group }) })
      const second = await shop.order('harmless')
      const name = group === undefined ? 'order/17' : `--group ${group} --sequence ${shop.sequence}`
      return { ...shop, second, line: `forget shop ${name} --related --undelivered` }
    }

    it('names --scan for a large ledger, exits with 1, and erases the timer with that flag', async () => {
      const { type, line, hasSecret } = await reuse(true)
      for (const flags of ['', ' --json', ' --yes', ' --yes --json']) {
        const ran = await type(line + flags)
        expect([ran.code, warningsIn(ran)], flags).toEqual([flags.includes('--yes') ? EXIT.incomplete : EXIT.ok, 1])
        if (flags.includes('--json')) expect(JSON.parse(ran.out).unchecked).toEqual([expect.stringContaining('--scan')])
        else expect(ran.said).toMatch(WARNING)
      }
      expect(await hasSecret()).toBe(true)

      const ran = await type(`${line} --yes --scan`)
      expect([ran.code, warningsIn(ran), await hasSecret()]).toEqual([EXIT.ok, 0, false])
    })

    it('erases the timer without a warning if the ledger is small', async () => {
      const { type, line, hasSecret } = await reuse(false)
      const ran = await type(`${line} --yes`)
      expect([ran.code, warningsIn(ran), await hasSecret()]).toEqual([EXIT.ok, 0, false])
    })
  })

  it('`forget` warns if it finds no event with the key, but not for an id or a group', async () => {
    const { type, first } = await openShop({ isLarge: true })
    expect(warningsIn(await type('forget shop order/17'))).toBe(1)
    expect(warningsIn(await type('forget shop order/17 --json'))).toBe(1)
    expect(warningsIn(await type('forget shop order/17 --json --yes'))).toBe(1)
    expect(warningsIn(await type(`forget ${first}`))).toBe(0)
    expect(warningsIn(await type('forget shop --group customer-9 --yes'))).toBe(0)
  })

  it('`forget` names only the ledgers that it has not read completely', async () => {
    const { type, ledger } = await openShop({ isLarge: true })
    const small = engine.tableName('small')
    await engine.client.send(new CreateTableCommand(createTableInput(small, LEDGER_TABLE)))
    const { said } = await type(`forget shop order/17 --ledger-table ${small}`)
    expect(said).toContain(`not all of ${ledger.tableName} was searched.`)
  })

  it('`forget --scan` names the permission if IAM denies the scan, but not after Ctrl-C', async () => {
    const { type, order, ledger } = await openShop({ isLarge: true })
    await order('harmless')
    const interrupt = new AbortController()
    let onScan = (): Promise<never> | false => Promise.reject(awsError('AccessDeniedException'))
    intercept((command) => command instanceof ScanCommand && command.input.TableName === ledger.tableName && onScan())

    const denied = await type('forget shop order/17 --scan')
    expect(denied).toMatchObject({ code: EXIT.refused, said: expect.stringContaining('dynamodb:Scan') })
    expect(denied.said).not.toContain('Add --scan')

    onScan = () => {
      interrupt.abort()
      return false
    }
    const stopped = await type('forget shop order/17 --scan --yes', interrupt.signal)
    expect(stopped).toMatchObject({ code: EXIT.interrupted, said: expect.not.stringContaining('dynamodb:Scan') })
  })

  it("the library's `forget` needs `scanLedgers` for the timer, and says so", async () => {
    const { system, order, hasSecret } = await openShop({ isLarge: true })
    await order('harmless')
    const erase = (scanLedgers: boolean) =>
      forget(system, { source: 'shop', key: 'order/17' }, { by: 'ann', related: true, undelivered: true, scanLedgers })
    expect([(await erase(false)).unchecked, await hasSecret()]).toEqual([[expect.stringContaining('--scan')], true])
    expect([(await erase(true)).unchecked, await hasSecret()]).toEqual([undefined, false])
  })

  it('`forget --scan` lists the ids to erase once the rows of both events have expired', async () => {
    const { type, order, expire, first, hasSecret } = await openShop({ isLarge: true })
    const second = await order('harmless')
    await type('forget shop order/17 --related --undelivered --yes')
    await expire(second)

    const ran = await type('forget shop order/17 --related --undelivered --yes --scan')
    expect(ran).toMatchObject({ code: EXIT.refused, said: expect.stringContaining(first) })
    expect((await type(`forget ${first} --related --undelivered --yes --scan`)).code).toBe(EXIT.ok)
    expect(await hasSecret()).toBe(false)
  })

  it.each([
    ['--related', false],
    ['--related', true],
    ['--unfinished', false],
  ])('`discard %s` advises --scan for a source and a key (large outbox: %s)', async (flag, hasLargeOutbox) => {
    const { type } = await openShop({ isLarge: true })
    if (hasLargeOutbox) enlargeAll()
    const line = `discard shop order/17 ${flag} --reason test`

    const { code, said } = await type(line)
    expect(code).toBe(EXIT.refused)
    expect(said).toMatch(/Event not found.* Add --scan to read the whole ledger/)
    expect(said.includes('If these are two ids, add --scan.')).toBe(hasLargeOutbox)

    expect((await type(`${line} --scan`)).code).toBe(EXIT.ok)
    expect((await type(`${line.replace('17', '18')} --scan`)).said).not.toContain('--scan')
  })

  it('`discardRelated` advises a scan only if it has not read the whole ledger', async () => {
    const stop = ({ system }: Awaited<ReturnType<typeof openShop>>, key: string) =>
      discardRelated(system, { source: 'shop', key }, WHY).catch(String)
    expect(await stop(await openShop({ isLarge: true }), 'order/17')).toContain('--scan')
    expect(await stop(await openShop({ isLarge: false }), 'order/18')).toMatch(/it has expired\.$/)
  })
})
