import '../../support/tooling/environment.ts'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import Table from 'cli-table3'
import type { Violation } from './audit/audit.ts'
import { type Counts, MOMENTS, newCounts } from './faults/kills.ts'
import { type IterationResult, runIteration } from './iteration.ts'
import { openSpares } from './processes.ts'

/**
 * `npm run chaos [-- --seconds N] [--seed S] [--speed X] [--json]` runs everything with faults and crashes. `--seconds`
 * counts only the time with faults. `--minutes N` instead starts new iterations until so much real time has passed.
 *
 * Writers, relay, sweeper, consumers, workers and operators run in their own processes, on local engines. Their
 * requests fail, they are killed and frozen, and their clocks are wrong. Then everything is delivered, and the
 * stored data is checked. The seed gives the random numbers, but not the order of the processes: no run repeats.
 *
 * The exit code is 1 if an event was lost, doubled, reordered, stuck, or dead before its last attempt, or if forgotten
 * data has reappeared. It is also 1 if no event was written, parked, blocked, worn out or retried by a wake-up, if none
 * has met both names of a handler, or if no process was killed.
 */

/** Each iteration has its own engines, because the local DynamoDB gets slower the more records its streams have. */
const ITERATION_SECONDS = 30
/** The distance between the seeds of two runs. */
const SEEDS_APART = 1000
/**
 * How many times faster than real time the clock runs if a process starts within this time (ms). On a busy machine it
 * is slower, because all timeouts shrink with it.
 */
const FASTEST = 15
const START_MS = 500
const SLOWEST = 3

async function main(): Promise<void> {
  const { values } = parseArgs({
    options: {
      seconds: { type: 'string', default: '45' },
      minutes: { type: 'string', default: '0' },
      seed: { type: 'string', default: '1' },
      speed: { type: 'string', default: '0' },
      json: { type: 'boolean', default: false },
    },
  })
  const number = (name: 'seconds' | 'minutes' | 'seed' | 'speed', min: number): number => {
    const value = Number(values[name])
    if (Number.isSafeInteger(value) && value >= min) return value
    throw new Error(`--${name} must be a whole number from ${min}.`)
  }
  const [seconds, seed, speed] = [number('seconds', 3), number('seed', 0), number('speed', 0)]
  const minutes = number('minutes', 0)
  const folder = mkdtempSync(join(tmpdir(), 'chaos-'))
  process.once('exit', () => rmSync(folder, { recursive: true, force: true }))
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1))

  const counts = newCounts()
  const spares = await openSpares(folder)
  const bearable = Math.round(Math.min(FASTEST, Math.max(SLOWEST, (FASTEST * START_MS) / spares.startMs)))
  const iterations: IterationResult[] = []
  const count = Math.ceil(seconds / ITERATION_SECONDS)
  const goesOn = (): boolean => (minutes > 0 ? process.uptime() < minutes * 60 : iterations.length < count)
  for (let n = 0; goesOn() && iterations.every(({ violations }) => violations.length === 0); n++) {
    const options = { spares, counts, folder, seed: seed * SEEDS_APART + n, speed: speed || bearable }
    iterations.push(await runIteration(options, minutes > 0 ? ITERATION_SECONDS : seconds / count))
    const events = iterations.reduce((sum, iteration) => sum + iteration.events, 0)
    process.stderr.write(
      `iteration ${n + 1}${minutes > 0 ? '' : ` of ${count}`}: ${events} events, ${counts.kills} processes killed\n`,
    )
  }
  spares.stop()

  const violations = iterations.flatMap((iteration) => iteration.violations)
  const broken = (kind: Violation['kind']): number => violations.filter((violation) => violation.kind === kind).length
  const noted = (kind: string): number =>
    iterations.flatMap(({ journal }) => journal.filter((line) => line.kind === kind)).length
  const figures = {
    seed,
    iterations: iterations.length,
    events: iterations.reduce((sum, { events }) => sum + events, 0),
    requests: counts.requests,
    faults: [...counts.faults.values()].reduce((sum, times) => sum + times, 0),
    kills: counts.kills,
    parked: new Set(
      iterations.flatMap(({ journal }) => journal.flatMap((line) => (line.kind === 'parked' ? line.id : []))),
    ).size,
    blocked: noted('blocked'),
    wornOut: noted('worn out'),
    discarded: noted('discarded'),
    stopped: noted('stopped'),
    forgotten: noted('forgotten'),
    paused: noted('paused'),
    retried: noted('retried'),
    metRival: noted('rival'),
    verified: iterations.reduce((sum, { verified }) => sum + verified, 0),
    lost: broken('lost'),
    doubled: broken('doubled'),
    reordered: broken('reordered'),
    deadUnrun: broken('deadUnrun'),
    stuck: broken('stuck'),
    reappeared: broken('reappeared'),
    unverified: broken('unverified'),
  }
  process.stdout.write(values.json ? `${JSON.stringify(figures)}\n` : renderTables(figures, counts))
  if (violations.length > 0) process.stderr.write(renderViolations(violations, seed))
  // A run in which nothing happened proves nothing.
  const missing = (['events', 'kills', 'parked', 'blocked', 'wornOut', 'retried', 'metRival'] as const).filter(
    (name) => figures[name] === 0,
  )
  if (missing.length > 0) process.stderr.write(`FAILED: these figures must not be 0: ${missing.join(', ')}.\n`)
  process.exitCode = violations.length === 0 && missing.length === 0 ? 0 : 1
}

/** How often there was each fault, at which requests processes died, and the figures. */
function renderTables(figures: Readonly<Record<string, number>>, { faults, killPoints }: Counts): string {
  const newTable = (head: string[], rows: readonly (readonly (string | number)[])[]): string => {
    const table = new Table({ head, style: { head: [], border: [] } })
    for (const row of rows) table.push([...row])
    return `${table.toString()}\n`
  }
  const requests = new Set([...killPoints.keys()].map((name) => name.slice(0, name.lastIndexOf(' '))))
  const points = [...requests].sort().map((name) => {
    const [role = '', ...label] = name.split(' ')
    return [role, label.join(' '), ...MOMENTS.map((moment) => killPoints.get(`${name} ${moment}`) ?? 0)]
  })
  return [
    newTable(['fault', 'times'], [...faults].sort()),
    newTable(['process', 'killed or frozen at', ...MOMENTS], points),
    newTable([], Object.entries(figures)),
  ].join('')
}

function renderViolations(violations: IterationResult['violations'], seed: number): string {
  const describe = ({ kind, id, tx, what }: Violation): string => [kind, id, tx, what].filter(Boolean).join('  ')
  const traced = violations.filter(({ trace }) => trace.length > 0)
  return [
    `FAILED: ${violations.length} events or transactions are not as they should be.`,
    `Keep this output. --seed ${seed} draws the same random numbers again, but processes race, so no run repeats.`,
    ...violations.map(describe),
    ...traced.flatMap((violation) => ['', describe(violation), ...violation.trace]),
    '',
  ].join('\n')
}

await main()
