import { execFileSync } from 'node:child_process'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { permanentError } from '../../../src/base/errors.ts'
import { SYSTEMS_PATH } from '../../../src/deployment/deployed-names.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { pause, readStatus, replay } from '../../../src/ops/index.ts'
import { sampleOf } from '../../model/runs.ts'
import { EXIT, runCommand } from '../../support/command-line.ts'
import { MINUTE } from '../../support/durations.ts'
import { HARMFUL } from '../../support/project/pages.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'
import { CONTINUE } from '../../support/setups/grouped-shop.ts'
import { startSystem, type TestSystem } from '../../support/setups/system.ts'
import { serveParameters, startSystemWithCli } from '../../support/setups/system-with-cli.ts'

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

/** A group name that needs escaping: a shell would execute `$(b)`, and the CLI would parse `-a` as a flag. */
const GROUP = "-a $(b) 'c' -- d"
const COMMAND = /dynamodb-outbox ((?:[^`\n])*)/g

const pay = on(
  'order.placed',
  'pay',
  ({ key }, { redriven }) => {
    if (key === 'dead' && !redriven) throw permanentError('refused')
  },
  CONTINUE,
)
const SERVICES = { shop: { handlers: [pay] } }

/**
 * Creates four problems: a dead letter overtaken by a later event, a lost event, an interrupted replay, and a paused
 * consumer.
 */
async function getIntoTrouble(world: TestSystem): Promise<void> {
  for (const key of ['dead', 'fine']) await world.write({ key, group: GROUP })
  await world.run()
  await world.write({ key: 'lost', group: GROUP })
  await world.relayPending()
  world.queue.purge()
  await world.write({ key: 'later', group: GROUP })
  await world.run()
  const stop = new AbortController()
  const stopped = { signal: stop.signal, onProgress: () => stop.abort() }
  await replay(
    { ...world.system, clock: world.clock },
    { force: true, source: 'shop', group: GROUP, handlers: ['shop/pay'], by: 'ann', ...stopped },
  )
  await pause(world.system, { name: 'shop', by: 'ann' })
}

function parametersOf(stack: string, { system: { outboxTable, consumers } }: TestSystem) {
  const queues = consumers.map(({ queueUrl }) => queueUrl)
  return {
    [`${stack}/Outbox`]: { kind: 'outbox', outboxTable, relay: 'relay', sweeper: 'sweeper', queues },
    [`${stack}/Consumer`]: { kind: 'consumer', ...consumers[0], handler: 'function' },
  }
}

/** Sets up two outboxes in one account, with identical consumer names and identical problems. */
async function openAccount(isListed: boolean) {
  const other = await startSystem(engine.client, SERVICES)
  onTestFinished(other.stop)
  const mine = await startSystemWithCli(engine.client, SERVICES)
  await Promise.all([mine, other].map(getIntoTrouble))
  await serveParameters({ ...parametersOf('Other', other), ...(isListed && parametersOf('Mine', mine)) })
  const stateOfOther = async () => [
    await other.scan(other.system.outboxTable),
    await other.scan(other.ledger.tableName),
    (await readStatus(other.system)).consumers,
  ]
  return { mine, stateOfOther }
}

function wordsOf(line: string): string[] {
  return execFileSync('bash', ['-c', `printf '%s\\0' ${line}`], { encoding: 'utf8' })
    .split('\0')
    .slice(0, -1)
}

type Naming = { flags?: readonly string[]; env?: Record<string, string> }
type Mine = Awaited<ReturnType<typeof openAccount>>['mine']

const NAMINGS: readonly [string, boolean, (mine: Mine) => Naming][] = [
  ['resource flags', false, ({ where }) => ({ flags: where })],
  [
    'environment variables set for one command',
    false,
    ({ where }) => ({ env: { OUTBOX_TABLE: where[1] ?? '', DYNAMODB_OUTBOX_CONSUMERS: where[3] ?? '' } }),
  ],
  ['DYNAMODB_OUTBOX_SYSTEM', true, () => ({ env: { DYNAMODB_OUTBOX_SYSTEM: 'Mine' } })],
  ['the --system value from a consumer alarm', true, () => ({ flags: ['--system', `${SYSTEMS_PATH}Mine/Consumer`] })],
]

it.each(sampleOf(NAMINGS, 2))(
  "the CLI's suggested commands affect only the outbox that was selected with %s",
  async (_, isListed, name) => {
    const { mine, stateOfOther } = await openAccount(isListed)
    const before = await stateOfOther()
    const { flags = [], env } = name(mine)
    const printed = new Set<string>()
    const collect = ({ out, err }: { out: string; err: string }): void => {
      expect(out + err).not.toMatch(
        /`(status|dead-letters|show|list|verify|redrive|discard|resume|replay|forget|doctor)\s/,
      )
      for (const [, line = ''] of (out + err).matchAll(COMMAND)) if (!line.startsWith('doctor')) printed.add(line)
    }
    for (const argv of [
      ['status'],
      ['dead-letters'],
      ['list', '--state', 'dead'],
      ['show', 'shop', `--group=${GROUP}`, '--limit', '3'],
      ['redrive'],
      ['redrive', '--all'],
      ['verify', '--after-seconds', '0'],
      ['pause', 'shop', '--yes'],
    ])
      collect(await runCommand([...argv, ...flags], env))

    const names = new Set(Array.from(printed, (line) => line.split(' ')[0]))
    expect([...names]).toEqual(expect.arrayContaining(['dead-letters', 'show', 'resume', 'verify']))
    for (const line of printed) {
      const argv = wordsOf(line)
      if (HARMFUL.test(line)) expect(argv, line).not.toContain('--yes')
      const ran = await runCommand(argv)
      expect(ran.code, `${line}: ${ran.err}`).not.toBe(EXIT.refused)
      collect(ran)
      if (ran.out.replace(/\s+/g, ' ').includes('Add --yes')) await runCommand([...argv, '--yes'])
    }
    expect(await stateOfOther()).toEqual(before)
    await mine.run(10 * MINUTE)
    expect(await readStatus(mine.system)).toMatchObject({ pauses: [] })
  },
)

it.each(['plain', '-a', '--yes', '-a --yes', "a -- 'b'"])(
  '`status` continues a named replay of the key %s with a dry run, and says where --yes belongs',
  async (key) => {
    const runs: unknown[] = []
    const handlers = [on('order.placed', 'pay', (event) => void runs.push(event.key))]
    const shop = await startSystemWithCli(engine.client, { shop: { handlers } })
    const events = ['first', key].map((one) => ({ source: 'shop', key: one }))
    for (const event of events) await shop.write({ ...event, group: 'g' })
    await shop.run()

    const stop = new AbortController()
    const stopped = { signal: stop.signal, onSent: () => stop.abort() }
    await replay(
      { ...shop.system, clock: shop.clock },
      { force: true, events, handlers: ['shop/pay'], by: 'ann', ...stopped },
    )
    await shop.run()
    expect(runs).toEqual(['first', key, 'first'])

    const { out } = await runCommand(['status', ...shop.where])
    const where = key.startsWith('-') ? ' before the separator `--`' : ''
    const argv = wordsOf(/dynamodb-outbox (replay .*)/.exec(out)?.[1] ?? '')
    const dryRun = await runCommand(argv)
    await shop.run()
    expect(runs).toHaveLength(3)
    expect(out.replace(/\s+/g, ' ')).toContain(`read this dry run, then add --yes${where}:`)
    expect(dryRun.out).toContain(`Add --yes${where} to do it.`)

    await runCommand(argv.toSpliced(where ? argv.indexOf('--') : argv.length, 0, '--yes'))
    await shop.run()
    expect(runs).toEqual(['first', key, 'first', key])
    expect((await runCommand(['status', ...shop.where])).out).not.toContain('dynamodb-outbox replay')
  },
)

it('`replay` warns how many already handled events will run again', async () => {
  const runs: unknown[] = []
  const handlers = [on('order.placed', 'pay', ({ key }) => void runs.push(key)), on('order.paid', 'ship', () => {})]
  const shop = await startSystemWithCli(engine.client, { shop: { handlers } })
  for (const [key, type] of Object.entries({ 1: 'order.placed', 2: 'order.paid', 3: 'order.paid' }))
    await shop.write({ key, type })
  await shop.run()
  await shop.write({ key: 'lost' })
  await shop.relayPending()
  shop.queue.purge()
  const type = async (...flags: string[]) => {
    const { out, err } = await runCommand([
      'replay',
      '--source=shop',
      '--handler=shop/pay',
      '--force',
      ...flags,
      ...shop.where,
    ])
    return { out: out.replace(/\s+/g, ' '), err: err.replace(/\s+/g, ' ') }
  }
  const warning = /1 finished event may commit again\. A handler that is not idempotent.* applies its change twice/
  expect((await type()).out).toMatch(/applies\sits\schange\stwice/)
  const { out } = await type('--scan')
  expect(out).toMatch(warning)
  expect(out).toMatch(/^2 events would be replayed\..* Not counted: 2 events of types.* Add --yes to do it\. $/)
  expect(JSON.parse((await type('--scan', '--json')).out)).toMatchObject({ replayed: 4, notTaken: 2, repeated: 1 })
  expect((await type('--missing', '--scan')).out).not.toContain('twice')
  expect(await type('--yes')).toEqual({
    err: expect.stringMatching(warning),
    out: expect.stringContaining('2 events replayed'),
  })
  await shop.run()
  expect(runs.sort()).toEqual(['1', '1', 'lost'])
  expect((await type('--yes')).err).not.toMatch(warning)
})
