import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { EXIT } from '../../../src/cli/io.ts'
import { runCli } from '../../../src/cli/run-cli.ts'
import { connectCommand, runCommand } from '../../support/command-line.ts'
import { eventId } from '../../support/identity.ts'
import { orderedRow, relayedRow, unorderedRow } from '../../support/outbox-rows.ts'
import { proves } from '../../support/project/cases.ts'
import { bodyOf, rowNames } from '../../support/setups/consumer-kit.ts'
import { deadAs, startTablesAndQueues, type TablesAndQueues } from '../../support/setups/tables-and-queues.ts'

const MAIL = 'shop/send-confirmation-mail'
const FULL = 'Error: the mailbox of customer-17 is full, says the provider of the mail service in its answer 552'
const idOf = (n: number) => eventId(rowNames({ n }))

let world: TablesAndQueues
let where: readonly string[]
/** All tests share these events, so the tests that change data come last. */
beforeAll(async () => {
  world = await startTablesAndQueues()
  where = await connectCommand(world.system)
  await world.die({ n: 1 }, MAIL, FULL)
  await world.die({ n: 2 }, MAIL, FULL.replace('17', '18'))
  await world.die({ n: 3 }, 'shop/reserve-stock', 'Error: no "stock"\n\u001b[31m')
  await world.putRow(deadAs(unorderedRow('k4', { source: 'test' }), 'InvalidMessageContents\u009b'))
  await world.putRow(orderedRow('customer-9', 7, { created: world.aws.clock.now() - 600_000 }))
  const body = bodyOf({ n: 1, data: 'confidential\u2028\u202e' })
  await world.putRow(relayedRow(unorderedRow('k1', { source: 'test', body })))
  for (const key of ['a', 'b']) await world.putRow(relayedRow(unorderedRow(key, { source: 'old' })))
})
afterAll(() => {
  vi.unstubAllEnvs()
  return world.aws.stop()
})

/**
 * Runs a CLI command, and asserts that its output has no control characters and fits into 80 columns. JSON, event data
 * and suggested commands may be wider.
 */
async function run(...argv: readonly string[]) {
  const ran = await runCommand([...argv, ...where])
  for (const line of ran.out.split('\n')) {
    expect(line).not.toMatch(/[\p{Cc}\p{Bidi_Control}]/u)
    const isCommand = /^( {2}|Next: |For [^:]*: )dynamodb-outbox /.test(line)
    if (!argv.includes('--json') && !argv.includes('--data') && !isCommand)
      expect(line.length, line).toBeLessThanOrEqual(80)
  }
  return ran
}

/** Runs a command with `--json`. It must print one document, and nothing else. */
async function json(...argv: readonly string[]) {
  const { code, out } = await run(...argv, '--json')
  expect(code).not.toBe(EXIT.refused)
  expect(out).toMatch(/^\{[^\n]*\}\n$/)
  return JSON.parse(out)
}

describe('commands that only read', () => {
  it('`status` shows the state of the outbox, and what needs attention', async () => {
    const { code, out } = await run('status')
    expect(code).toBe(EXIT.incomplete)
    expect(out).toMatch(/pending +1 row, the oldest 10 min/)
    expect(out).toMatch(/dead +1 row/)
    expect(out).toContain('! 1 dead row.\n! 3 dead letters.\n  dynamodb-outbox dead-letters --outbox-table')
    expect(out).toContain('! the sweeper has never run')
    expect(await json('status', '--worker-source', 'test')).toMatchObject({ pending: { count: 1 }, dead: { count: 1 } })
  })

  it('`status --watch --json` prints one JSON document per refresh', async () => {
    const end = new AbortController()
    const documents: string[] = []
    const out = (text: string) => void (documents.push(text) === 2 && end.abort())
    const io = { out, err: () => {}, env: {}, isTerminal: false, columns: 80, signal: end.signal }
    expect(await runCli(['status', '--watch', '1', '--json', ...where], io, '1.2.3')).toBe(EXIT.interrupted)
    expect(documents).toHaveLength(2)
    for (const document of documents) expect(JSON.parse(document)).toHaveProperty('pending')
  })

  it(
    '`dead-letters` combines dead letters with the same error into one line',
    proves('operate-dead-letters'),
    async () => {
      const { code, out } = await run('dead-letters')
      expect(code).toBe(EXIT.incomplete)
      expect(out).toMatch(/2 +│ shop\/send-confirmation-mail/)
      expect(out).toContain('4 dead letters with 3 kinds of failure.')
      const { groups, total } = await json('dead-letters', '--handler', 'shop/reserve-stock')
      expect(groups).toEqual([expect.objectContaining({ count: 1 })])
      expect(total).toEqual(1)
      const each = await run('dead-letters', '--each', '--failure', 'mailbox')
      expect(each.out.match(/shop\/send-/g)).toHaveLength(2)
      expect(await json('dead-letters', '--handler', 'nobody/here')).toMatchObject({ total: 0 })
    },
  )

  it('`show` finds an event by id prefix, or by source and key', async () => {
    const { code, out } = await run('show', idOf(1).slice(0, 8))
    expect(code).toBe(EXIT.ok)
    expect(out).toContain(idOf(1))
    expect(out).toMatch(/status +dead/)
    expect(out.replaceAll(/\n +/g, ' ')).toContain(FULL)
    expect(out).not.toContain('confidential')
    expect((await run('show', 'test', 'k1', '--data')).out).toContain('confidential')
    expect(await json('show', 'test', 'k1', '--data')).toHaveProperty('body')
    const ordered = await json('show', 'shop', 'customer-9 7')
    expect(ordered).toMatchObject({ row: { state: 'pending', group: 'customer-9' } })
    expect((await run('show', 'test', 'k4')).out).toMatch(/failure +InvalidMessageContents/)
  })

  it('`list --state` prints the outbox rows in the given state', async () => {
    expect((await run('list', '--state', 'pending')).out).toContain('1 row.')
    const refused = await run('list', '--state', 'relayed')
    expect(refused).toMatchObject({ code: EXIT.refused, err: expect.stringContaining('--scan') })
    const scanned = await run('list', '--state', 'relayed', '--scan')
    expect(scanned.err).toBe('')
    expect(scanned.out).toContain('k1')
    expect(await json('list', '--state', 'dead')).toMatchObject({ rows: [{ key: 'k4' }], more: false })
  })

  it("accept a consumer's ledger and queues from --consumer or from environment variables", async () => {
    const { name, ledgerTable, queueUrl, deadLetterQueueUrl } = world.system.consumers[0] ?? expect.fail()
    const [queue, deadLetterQueue] = [queueUrl, deadLetterQueueUrl].map((url) => url.split('/').at(-1))
    const consumer = ['--consumer', `${name}=${ledgerTable},${queue},${deadLetterQueue}`]
    expect((await runCommand(['dead-letters', ...consumer])).out).toContain('3 dead letters with 2 kinds of failure.')
    expect((await runCommand(['show', idOf(3), ...consumer])).out).toMatch(/status +dead/)
    const names = { LEDGER_TABLE: ledgerTable, QUEUE_URL: queueUrl, DEAD_LETTER_QUEUE_URL: deadLetterQueueUrl }
    const env = { ...names, OUTBOX_TABLE: world.system.outboxTable ?? '' }
    expect((await runCommand(['dead-letters'], env)).out).toContain('4 dead letters with 3 kinds of failure.')
    const status = await runCommand(['status', ...consumer])
    expect(status.out).toMatch(/! 3 dead letters/)
    expect(status.out).not.toMatch(/sweeper|pending/)
    expect((await runCommand(['list', '--state', 'dead', ...consumer])).err).toContain('--outbox-table')
    expect((await runCommand(['replay', '--source', 'a', '--handler', 'shop/a', ...consumer])).err).toContain(
      'outboxTable must',
    )
  })

  it('exit with code 130 when interrupted', async () => {
    expect(await runCommand(['dead-letters', ...where], {}, AbortSignal.abort())).toMatchObject({ code: 130 })
  })
})

const REPLAY = ['replay', '--source', 'old', '--handler', 'shop/count', '--force']

it.each<[string, readonly string[], RegExp]>([
  ['an unknown id', ['show', 'abcdef01'], /no .*id that starts with abcdef01/i],
  ['an id that is too short', ['show', idOf(1).slice(0, 5)], /event not found/i],
  ['an event that does not exist', ['show', 'test', 'nothing', '--json'], /event not found/i],
  ['`redrive` without a filter or id', ['redrive'], /select dead letters/i],
  ['`discard` without --reason', ['discard', '--all'], /--reason/],
  ['an unknown --state', ['list', '--state', 'lost'], /--state must be one of/],
  ['an unknown option', ['status', '--frob'], /unknown option/],
  ['an unknown command', ['frobnicate'], /unknown command/],
  ['a missing argument', ['show'], /missing required argument/],
  ['an invalid --watch interval', ['status', '--watch', 'often'], /--watch/],
  ['`replay` without --handler', ['replay', '--source', 'old'], /--handler/],
  ['a handler name without its consumer prefix', [...REPLAY, '--handler', 'count', '--yes'], /consumer\/handler/],
  ['an invalid cursor', ['list', '--state', 'retrying', '--after', 'x'], /--after must be/],
  ['an unknown event after a scan', ['show', 'o-4112', '--scan'], /Event not found(?!.*--scan)/s],
  ['a key without its source', ['show', 'paid/o-4109'], /`show\s<source>\s<key>`/],
  ['a key to forget without its source', ['forget', 'paid/o-4109'], /`forget\s<source>\s<key>`/],
  ['an unknown key after a scan', ['show', 'shop', 'o-4112', '--scan'], /Event not found(?!.*--scan)/s],
  ['an invalid --from date', [...REPLAY, '--from', 'yesterday'], /--from must be a date/],
  ['an invalid --per-second rate', [...REPLAY, '--per-second', '0'], /--per-second must be/],
])('the CLI prints a one-line error for %s', async (_, argv, message) => {
  const { code, out, err } = await run(...argv)
  expect(code).toEqual(EXIT.refused)
  expect(out).toEqual('')
  expect(err).toMatch(message)
  // A "did you mean" suggestion may follow, in parentheses.
  expect(err).toMatch(/^error: .+\n(\(.+\n)?$/)
})

const COMMANDS = (await runCommand(['--help'])).out.match(/(?<=^ {2})(?!help)[a-z][a-z-]+/gm) ?? []

it.each(['', ...COMMANDS].map((name) => [`${name} --help`.trim(), name] as const))(
  'the output of `%s` fits into 80 columns',
  async (_, name) => {
    const { code, out } = await runCommand([name, '--help'].filter(Boolean))
    expect(code).toBe(EXIT.ok)
    expect(out).toMatch(name === '' ? /Exit codes:/ : /Examples:\n {2}\$ dynamodb-outbox/)
    expect(Math.max(...out.split('\n').map(({ length }) => length))).toBeLessThanOrEqual(80)
  },
)

it('--version prints the version', async () => {
  expect(await runCommand(['--version'])).toMatchObject({ code: EXIT.ok, out: '1.2.3\n' })
})

describe('commands that change something', () => {
  it('`redrive` and `discard` change only the selected dead letters', async () => {
    const dry = await run('redrive', '--handler', MAIL)
    expect(dry.out).toMatch(/^2 dead letters would be redriven; 2 not selected\..*\nAdd --yes to do it\.\n$/s)
    expect(world.depths().queue.visible).toBe(0)
    const done = await run('redrive', '--handler', MAIL, '--yes', '--by', 'ann')
    expect(done).toMatchObject({ code: EXIT.ok, out: expect.stringContaining('2 dead letters redriven; 2 not') })
    expect(world.depths().queue.visible).toBe(2)
    expect(await world.entry({ n: 1 }, MAIL)).toMatchObject({ history: [{ by: 'ann' }] })
    const id = eventId({ source: 'test', key: 'k4' })
    const { out, err } = await run('discard', id.slice(0, 10), '--reason', 'a test', '--yes', '--json')
    expect(JSON.parse(out)).toMatchObject({ done: 1, outcomes: [{ outcome: 'done', handler: 'relay' }] })
    expect(err).toContain(`If it is interrupted, run it again with: ${id}\n`)
  })

  it('`replay` sends events only with --yes', async () => {
    const first = await run(...REPLAY)
    expect(first).toMatchObject({ code: EXIT.ok, err: '' })
    expect(first.out).not.toContain('read unit')
    expect(first.out).toMatch(/Nothing was read yet.*--scan .*--yes /s)
    const plan = { replayed: 0, whole: false, estimate: { readUnits: expect.any(Number) } }
    expect(await json(...REPLAY)).toMatchObject(plan)
    const counted = await run(...REPLAY, '--scan')
    expect(counted.err).toBe('')
    expect(counted.out).toContain('2 events would be replayed')
    for (const more of ['--type nothing', '--from 2030-01-01 --to 2031-01-01'])
      expect(await json(...REPLAY, '--scan', ...more.split(' '))).toMatchObject({ replayed: 0, left: 0 })
    expect(await json(...REPLAY, '--yes')).toMatchObject({ replayed: 2, left: 0, whole: true })
    const again = { code: EXIT.incomplete, out: expect.stringContaining('Add --again') }
    expect(await run(...REPLAY, '--yes')).toMatchObject(again)
  })

  it('`replay --group` reports how many events it skipped because `forget` had erased them', async () => {
    const group = 'Zoë Müller'
    await world.putRow(relayedRow(orderedRow(group, 1, { source: 'old' })))
    await world.putRow(
      relayedRow(orderedRow(group, 2, { source: 'old', extra: { body: undefined, forgotten: { N: '1' } } })),
    )
    const counted = await run(...REPLAY, '--group', group)
    expect(counted).toMatchObject({ code: EXIT.ok, err: '' })
    expect(counted.out).toMatch(/^1 event would be replayed; 1 left out: 1 forgotten/)
    const sent = await run(...REPLAY, '--group', group, '--to', '2h', '--with-events', '--per-second', '5', '--yes')
    expect(sent.out).toMatch(/^1 event replayed; 1 left out: 1 forgotten\.\nSystem: table /)
    expect(sent.err).toMatch(/continue with --to \d{4}-.*Z/)
  })

  it("`forget` erases an event's data only with --yes", async () => {
    const event = { source: 'test', key: 'k1' }
    expect((await run('forget', 'test', 'k1')).out).toContain('Add --yes to do it.')
    expect(await world.row(event)).toHaveProperty('body')
    // An earlier test redrove this event and its message is still in the queue, so the erasure is incomplete.
    const done = { code: EXIT.incomplete, out: expect.stringMatching(/Deleted the data in the row.*remain in queue/s) }
    expect(await run('forget', 'test', 'k1', '--yes')).toMatchObject(done)
    expect(await world.row(event)).not.toHaveProperty('body')
    expect(await json('forget', 'test', 'k1', '--yes')).toMatchObject({ row: 'forgotten' })
    expect(await run('forget', 'shop', 'customer-9 7', '--yes')).toMatchObject({ code: EXIT.refused })
  })
})
