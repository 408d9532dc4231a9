import { describe, expect, it, onTestFinished } from 'vitest'
import { describeStatus } from '../../../../src/cli/commands/status.ts'
import { render } from '../../../../src/cli/report.ts'
import { readHealth } from '../../../../src/console/views/health.ts'
import { on, retryLater } from '../../../../src/consumer/index.ts'
import { createManifests } from '../../../../src/ledger/manifests/dynamo-manifests.ts'
import { readStatus } from '../../../../src/ops/index.ts'
import { readInternalStatus, toPublicStatus } from '../../../../src/ops/status/status.ts'
import { checkSystem } from '../../../../src/ops/system.ts'
import { runCommand } from '../../../support/command-line.ts'
import { HOUR, MINUTE } from '../../../support/durations.ts'
import { startDynamo } from '../../../support/services/dynamo.ts'
import { startSystemWithCli } from '../../../support/setups/system-with-cli.ts'
import { openWiredShop } from '../../../support/setups/wired-shop.ts'

/* A function that cannot start leaves no trace in the ledger. Its batches are received, and never answered. */

const READ_LOG = 'read its log'
const findFunction = (queueUrl: string) => ({ name: `fn-of-${/(\w+)(\.fifo)?$/.exec(queueUrl)?.[1]}` })
const logOf = (consumer: string) => new RegExp(`aws logs filter-log-events .* --function-name fn-of-${consumer} `)

function openShop(options: Parameters<typeof openWiredShop>[0] = {}) {
  const shop = openWiredShop(options)
  shop.fix()
  const start = shop.clock.now()
  const system = checkSystem('test', { ...shop.direct, readOldestMessage: async () => shop.clock.now() - start })
  const read = async () => {
    const status = await readInternalStatus(system, findFunction)
    const { causes } = await readHealth(system, undefined, [], '', findFunction)
    return {
      json: toPublicStatus(status),
      text: render(describeStatus(status, undefined), { width: 80, systemFlags: '' }),
      causes: causes.filter(({ text }) => !text.includes('sweeper')),
    }
  }
  /** Lambda receives what is visible, and the invocation fails. */
  const failToStart = async (): Promise<void> => {
    await shop.relayPending()
    shop.queue.receive(10)
  }
  return { shop, system, read, failToStart }
}

const ofKind = (status: Awaited<ReturnType<typeof readStatus>>, kind: string) =>
  status.concerns.filter((one) => one.kind === kind)
const putOff = (seconds: number) => (): never => {
  throw retryLater({ seconds })
}

describe.each([
  { fifo: true, kind: 'queue' },
  { fifo: false, kind: 'stuck' },
])('if a function cannot start (FIFO: $fifo)', ({ fifo, kind }) => {
  it('`status` and the console say to read its log, and give the command once', async () => {
    const { shop, read, failToStart } = openShop({ fifo })
    await shop.write({ key: 'a' })
    await failToStart()
    shop.skip(25 * MINUTE)

    const { json, text, causes } = await read()
    expect(text.split('\n').filter((line) => logOf('c').test(line))).toEqual([expect.stringMatching(/--output text$/)])
    expect(text.match(/--output text\n.*Infrequent Access, use Logs Insights/g)).toHaveLength(1)
    expect(causes).toMatchObject([
      {
        text: expect.stringContaining(READ_LOG),
        shell: expect.stringMatching(logOf('c')),
        next: { command: 'doctor' },
      },
    ])
    for (const line of [ofKind(json, kind)[0]?.text, json.notes[0]])
      expect(line).toMatch(new RegExp(`${READ_LOG}: ${logOf('c').source}`))
    expect(JSON.stringify(json)).not.toMatch(/"(logOf|shell)"/)
  })

  it('`readStatus`, which knows no function, says so without a command', async () => {
    const { shop, system, failToStart } = openShop({ fifo })
    await shop.write({ key: 'a' })
    await failToStart()
    shop.skip(25 * MINUTE)

    const status = await readStatus(system)
    for (const line of [ofKind(status, kind)[0]?.text, status.notes[0]]) expect(line).toContain(READ_LOG)
    expect(JSON.stringify([status, await readInternalStatus(system, () => ({}))])).not.toContain('aws logs')
  })

  it('the command covers the failed invocation, also after a long visibility timeout', async () => {
    const { shop, read, failToStart } = openShop({ fifo, visibilitySeconds: 6 * 3600 })
    await shop.write({ key: 'a' })
    await failToStart()
    const failedAt = shop.clock.now()
    shop.skip(6 * HOUR - MINUTE)

    const [, from, to] = /--start-time (\d+) --end-time (\d+)/.exec((await read()).text) ?? []
    expect(Number(from)).toBeLessThan(failedAt)
    expect(Number(to)).toBeGreaterThan(failedAt + 5 * HOUR)
  })
})

it('the CLI takes the function from its flags, and adds the Region', async () => {
  const engine = await startDynamo()
  onTestFinished(engine.stop)
  const world = await startSystemWithCli(engine.client, { shop: { handlers: [on('order.placed', 'pay', () => {})] } })
  await world.write({})
  await world.relayPending()
  world.queue.receive(1)

  const notesOf = async (flags: readonly string[]) =>
    JSON.parse((await runCommand(['status', '--json', ...flags])).out).notes
  expect(await notesOf(world.where.with(-1, `${world.where.at(-1)},fn-of-shop`))).toEqual([
    expect.stringMatching(new RegExp(`${logOf('shop').source}.* --region [\\w-]+$`)),
  ])
  expect(await notesOf(world.where)).toEqual([expect.stringMatching(/read its log\.$/)])
})

describe('if a function stops starting while an event waits', () => {
  it.each([
    ['after `retryLater`', {}, putOff(60)],
    ['under a rate limit', { rateLimit: { runs: 1, perSeconds: 600 } }, () => {}],
  ])('%s, the missed attempt leads to its log', async (_, handler, handle) => {
    const { shop, read, failToStart } = openShop({ handler })
    shop.handle = handle
    await shop.order(['a', 'b'])
    shop.skip(15 * MINUTE)
    await failToStart()

    const { json, text, causes } = await read()
    expect(ofKind(json, 'late')).toMatchObject([{ text: expect.stringContaining(READ_LOG), command: 'doctor' }])
    expect(text).toMatch(logOf('c'))
    expect(causes[0]?.shell).toMatch(logOf('c'))
  })

  it('the command reads half an hour if its own queue is empty', async () => {
    const { shop, read } = openShop({ consumers: ['c', 'd'] })
    shop.handle = putOff(60)
    await shop.order(['a'])
    shop.skip(15 * MINUTE)
    shop.queue.purge()

    const [late] = ofKind((await read()).json, 'late')
    const [, from, to] = /--start-time (\d+) --end-time (\d+)/.exec(late?.text ?? '') ?? []
    expect(Number(to) - Number(from)).toBe(30 * MINUTE)
  })

  it('each consumer gets the command for its own function', async () => {
    const { shop, read } = openShop({ consumers: ['c', 'd'] })
    shop.handle = putOff(60)
    await shop.order(['a'])
    shop.skip(15 * MINUTE)

    const { text, causes } = await read()
    expect(text).toMatch(/! c\/pay has not tried[^!]*fn-of-c[^!]*! d\/pay has not tried[^!]*fn-of-d/)
    expect(causes[0]?.details).toEqual([expect.stringMatching(logOf('c')), expect.stringMatching(logOf('d'))])
  })

  it.each([
    ['no command if a worker has the same name', 'c', undefined, /read its log$/],
    ['a command beside a worker of another name', 'other', undefined, logOf('c')],
    [
      'a command beside a record of that name from another queue',
      'c',
      'http://sqs.invalid/000000000000/d.fifo',
      logOf('c'),
    ],
  ])('there is %s', async (_, name, queueUrl, expected) => {
    const { shop, read } = openShop({ consumers: ['c', 'd'] })
    shop.handle = putOff(60)
    await shop.order(['a'])
    const outline = { name, handlers: [{ name: 'pay', types: ['order.placed'] }], ignore: [] }
    const ledger = { client: shop.direct.dynamo, tableName: shop.ledgerTable, clock: shop.clock }
    await createManifests(ledger, 86_400)({ outline, version: 'other', ...(queueUrl && { queueUrl }) })
    shop.skip(15 * MINUTE)

    const [late] = ofKind((await read()).json, 'late')
    expect(late?.text).toMatch(expected)
  })

  it('there is no command if two consumers can have the handler', async () => {
    const { shop, system } = openShop({ consumers: ['c', 'd'], each: { d: { name: 'c' } } })
    shop.handle = putOff(60)
    await shop.order(['a'])
    shop.skip(15 * MINUTE)

    const consumers = system.consumers.map((one) => ({ ...one, name: `stack-${one.name}` }))
    const [late] = ofKind(toPublicStatus(await readInternalStatus({ ...system, consumers }, findFunction)), 'late')
    expect(late?.text).toMatch(/read its log$/)
  })
})

describe('`status` does not send you to the log', () => {
  it('while an event waits for a long `retryLater`, which makes its message old', async () => {
    const { shop, read } = openShop()
    shop.handle = putOff(3600)
    await shop.order(['a'])
    await shop.run(25 * MINUTE)

    const { json, text } = await read()
    expect(ofKind(json, 'queue')).toHaveLength(1)
    expect(json.handlers).toMatchObject([{ waiting: 1, retrying: 0 }])
    expect(text).not.toMatch(/\blogs?\b/)
  })

  it('if nothing polls the queue', async () => {
    const { shop, read } = openShop()
    await shop.write({ key: 'a' })
    await shop.relayPending()
    shop.skip(25 * MINUTE)

    const { json, text } = await read()
    expect(ofKind(json, 'queue')).toHaveLength(1)
    expect(text).not.toMatch(/\blogs?\b/)
  })

  it('while a sound function handles a new message', async () => {
    const { shop, read } = openShop()
    await shop.write({ key: 'a' })
    await shop.relayPending()
    shop.queue.receive(10)

    expect((await read()).text).not.toMatch(/\blogs?\b/)
  })
})
