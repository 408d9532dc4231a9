/*
 * Checks that a long-running process neither leaks memory nor sends requests in a tight loop.
 *
 *   npm run test:long-life
 *   npm run test:long-life -- --only healthy --events 100000
 *
 * `--only` is a regular expression for the names of scenarios. `--seed` changes which requests fail.
 */
import { parseArgs } from 'node:util'
import { reduceHeapNoise } from './heap.ts'
import { PARTS, type Part, POLLERS } from './parts.ts'
import { type Backlog, type Problem, type Result, runBacklog, runTraffic } from './scenarios.ts'
import { createWorld, FAULTS, type World } from './world.ts'

type Scenario = { readonly name: string; readonly run: (world: World) => Promise<Result>; readonly expected?: Problem }

const { values } = parseArgs({
  options: {
    only: { type: 'string', default: '' },
    events: { type: 'string', default: '600' },
    seed: { type: 'string', default: '1' },
  },
})
const events = Number(values.events)
const seed = Number(values.seed)
if (!(events >= 600 && seed >= 1)) throw new Error('--events must be at least 600, and --seed at least 1.')
// In a long run, the noise does not matter, and optimized code saves minutes.
if (events < 10_000) reduceHeapNoise()

/** Keeps about 500 bytes for each event, to prove that the measurement can see a leak. */
const leaking: Part = ({ counts }) => {
  const kept: number[][] = []
  return {
    feed: async (fed) => {
      counts.finished = kept.push(...fed.map(() => Array(56).fill(0.5)))
    },
  }
}

const all: Scenario[] = []
for (const [name, part] of Object.entries(PARTS))
  for (const fault of [undefined, ...FAULTS])
    all.push({ name: `${name}, ${fault ?? 'healthy'}`, run: (world) => runTraffic(world, part, events, fault) })
for (const [poller, part] of Object.entries(POLLERS))
  for (const isGrouped of [false, true]) {
    const add = (what: string, backlog: Backlog): number =>
      all.push({
        name: `${poller}, ${isGrouped ? 'groups' : 'rows'} ${what}`,
        run: (world) => runBacklog(world, part, backlog),
      })
    for (const marks of FAULTS) add(`with ${marks} marks`, { isGrouped, marks })
    add('of another Region', { isGrouped, region: 'eu-west-1' })
  }
all.push({ name: 'a planted leak', run: (world) => runTraffic(world, leaking, events), expected: 'leaks' })

const chosen = all.filter(({ name }) => new RegExp(values.only).test(name))
if (chosen.length === 0) throw new Error(`No scenario matches --only ${values.only}.`)

printRow('scenario', ['heap growth, kB', 'requests/s', 'CPU, s'], 'result')
for (const scenario of chosen) {
  const hasPassed = await check(scenario).catch((error: unknown) => console.log(`${scenario.name} FAILED:`, error))
  if (!hasPassed) process.exitCode = 1
}

async function check({ name, run, expected }: Scenario): Promise<boolean> {
  const begun = process.cpuUsage()
  const { grownBytes, requestsPerSecond, problems } = await run(createWorld(seed))
  const found = problems.join(', ')
  const hasPassed = found === (expected ?? '')
  const figures = [grownBytes / 1000, requestsPerSecond, process.cpuUsage(begun).user / 1e6]
  printRow(
    name,
    figures.map((figure) => figure.toFixed(1)),
    hasPassed ? 'ok' : `FAILED: ${found || 'not detected'}`,
  )
  return hasPassed
}

function printRow(name: string, cells: readonly string[], verdict: string): void {
  console.log(`${name.padEnd(40)}${cells.map((cell) => cell.padStart(16)).join('')}  ${verdict}`)
}
