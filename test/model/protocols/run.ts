import { once } from 'node:events'
import { availableParallelism } from 'node:os'
import { parseArgs } from 'node:util'
import { isMainThread, Worker, workerData } from 'node:worker_threads'
import type { Scenario } from '../simulator/search/scenario.ts'
import { formatSchedule, parseSchedule } from '../simulator/search/schedule.ts'
import { play, type Run, search } from '../simulator/search/search.ts'
import { SCENARIOS } from './scenarios.ts'

const USAGE = `npm run test:fault-schedules -- [protocol or scenario ...] [--faults N] [--threads N]
npm run test:fault-schedules -- scenario --replay SCHEDULE

${SCENARIOS.map(({ name, faults }) => `${name.padEnd(32)} up to ${faults}`).join('\n')}`

/** The counters that all threads share. */
const [NEXT, PLAYED, FAILED] = [0, 1, 2]
const counters: Int32Array = workerData ?? new Int32Array(new SharedArrayBuffer(12))

function readArguments() {
  try {
    const text = { type: 'string' } as const
    const options = { faults: text, threads: text, replay: text, help: { type: 'boolean' } } as const
    const { values, positionals } = parseArgs({ options, allowPositionals: true })
    const scenarios = positionals.length === 0 ? SCENARIOS : positionals.flatMap(select)
    if (values.replay !== undefined && scenarios.length > 1) throw new Error('--replay needs one scenario')
    return {
      help: values.help,
      scenarios,
      faults: wholeNumber('--faults', values.faults),
      threads: wholeNumber('--threads', values.threads) ?? Math.min(4, availableParallelism()),
      replay: values.replay === undefined ? undefined : parseSchedule(values.replay),
    }
  } catch (error) {
    console.error(`${(error as Error).message}\n\n${USAGE}`)
    return process.exit(2)
  }
}

function select(wanted: string): Scenario[] {
  const found = SCENARIOS.filter(({ name }) => name === wanted || name.startsWith(`${wanted}/`))
  if (found.length === 0) throw new Error(`There is no protocol or scenario "${wanted}"`)
  return found
}

function wholeNumber(flag: string, text: string | undefined): number | undefined {
  if (text !== undefined && !/^\d+$/.test(text)) throw new Error(`${flag} must be a whole number`)
  return text === undefined ? undefined : Number(text)
}

function transcriptOf({ name }: Scenario, { transcript, schedule }: Run): string {
  return `\n${transcript.text()}\n\nReplay: npm run test:fault-schedules -- ${name} --replay ${formatSchedule(schedule)}\n`
}

async function searchNext(): Promise<void> {
  const scenario = scenarios[Atomics.add(counters, NEXT, 1)]
  if (scenario === undefined) return
  const begun = process.threadCpuUsage()
  const { counts, failure } = await search(scenario, faults ?? scenario.faults)
  for (const count of counts) Atomics.add(counters, PLAYED, count)
  if (failure !== undefined) Atomics.add(counters, FAILED, 1)
  const line = `${scenario.name.padEnd(32)} ${counts.join(' + ').padEnd(24)} ${(process.threadCpuUsage(begun).user / 1e6).toFixed(1)} s of CPU`
  console.log(failure === undefined ? `✓ ${line}` : `✗ ${line}\n${transcriptOf(scenario, failure)}`)
  return searchNext()
}

const { help, scenarios, faults, threads, replay } = readArguments()
// Each aborted timer creates an error, and its stack would cost half of the time.
if (replay === undefined) Error.stackTraceLimit = 0

if (help) console.log(USAGE)
else if (replay !== undefined) {
  const { transcript, violations } = await play(scenarios[0] as Scenario, replay)
  console.log(transcript.text())
  process.exitCode = violations.length > 0 ? 1 : 0
} else if (isMainThread) {
  console.log('Schedules with no fault + with one + with two, and so on:')
  const start = (): Worker => new Worker(import.meta.filename, { workerData: counters, argv: process.argv.slice(2) })
  const others = Array.from({ length: Math.min(threads, scenarios.length) - 1 }, start)
  await Promise.all([searchNext(), ...others.map((thread) => once(thread, 'exit'))])
  console.log(`${counters[PLAYED]} schedules played. ${counters[FAILED]} of ${scenarios.length} scenarios failed.`)
  process.exitCode = counters[FAILED] === 0 ? 0 : 1
} else await searchNext()
