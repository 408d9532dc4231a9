import { fork } from 'node:child_process'
import { parseArgs } from 'node:util'
import { drawPlots } from '../../../.ci/docs/draw-plots.ts'
import { type Figure, holds, type Part, renderLine, renderTable, type Say } from './figure.ts'

/** In the order in which they run. */
const PARTS: Readonly<Record<string, () => Promise<Part>>> = {
  relay: async () => (await import('./relay.ts')).measureRelay,
  silent: async () => (await import('./silent.ts')).measureSilent,
  consumer: async () => (await import('./consumer.ts')).measureConsumer,
  enqueue: async () => (await import('./enqueue.ts')).measureEnqueue,
  schema: async () => (await import('./schema.ts')).measureSchema,
  definition: async () => (await import('./definition.ts')).measureDefinition,
  sweep: async () => (await import('./sweep.ts')).measureSweep,
  size: async () => (await import('./size.ts')).measureSize,
  'cold-start': async () => (await import('./cold-start.ts')).measureColdStart,
  memory: async () => (await import('./memory.ts')).measureMemory,
  cost: async () => (await import('./cost.ts')).measureCost,
  scenarios: async () => (await import('./simulated/scenarios.ts')).measureScenarios,
  outage: async () => (await import('./simulated/outage.ts')).measureOutage,
  overload: async () => (await import('./simulated/overload.ts')).measureOverload,
  handlers: async () => (await import('./simulated/handlers.ts')).measureHandlers,
  holds: async () => (await import('./simulated/holds.ts')).measureHolds,
  'real-work': async () => (await import('./real-work.ts')).measureRealWork,
  'rate-limit': async () => (await import('./simulated/rate-limit.ts')).measureRateLimit,
  listing: async () => (await import('./listing.ts')).measureListing,
  verify: async () => (await import('./verify.ts')).measureVerify,
  tools: async () => (await import('./tools/tools.ts')).measureTools,
  volume: async () => (await import('./simulated/volume.ts')).measureVolume,
  'end-to-end': async () => (await import('./end-to-end.ts')).measureEndToEnd,
  growth: async () => (await import('./growth.ts')).measureGrowth,
}

type FromPart = { readonly say: string } | { readonly figures: readonly Figure[] }

/**
 * `npm run bench [-- --json] [--plots] [--only <part>]…` compares the package with other solutions.
 *
 * It prints a table, or one line of JSON. `--plots` creates the plots of docs/reference/performance.md again. The exit code is 1
 * if a figure is out of its bounds.
 */
async function main(): Promise<void> {
  const { values } = parseArgs({
    options: {
      json: { type: 'boolean', default: false },
      plots: { type: 'boolean', default: false },
      only: { type: 'string', multiple: true },
    },
  })
  const names = values.only ?? Object.keys(PARTS)
  const unknown = names.find((name) => !(name in PARTS))
  if (unknown !== undefined) throw new Error(`--only must be one of ${Object.keys(PARTS).join(', ')}; got ${unknown}.`)
  const started = performance.now()
  const figures: Figure[] = []
  for (const [n, name] of names.entries()) {
    const say: Say = (text) => void process.stderr.write(`[${n + 1}/${names.length}] ${name}: ${text}\n`)
    // Try again once, because on a busy machine an engine may not answer in time.
    const again = (error: unknown) => {
      say(`${String(error)}; once more`)
      return runPart(name, say)
    }
    figures.push(...(await runPart(name, say).catch(again)))
  }
  const seconds = (performance.now() - started) / 1000
  process.stdout.write(values.json ? renderLine(figures, seconds) : renderTable(figures, seconds))
  if (values.plots) process.stderr.write(`Written: ${drawPlots(figures).join(', ')}\n`)
  process.exitCode = figures.every(holds) ? 0 : 1
}

/** Runs a part in its own process, so that it does not suffer from what another part has left in memory. */
function runPart(name: string, say: Say): Promise<readonly Figure[]> {
  return new Promise((resolve, reject) => {
    const child = fork(import.meta.filename, [name], {
      execArgv: ['--expose-gc'],
      stdio: ['ignore', 2, 2, 'ipc'],
      // JSON would turn NaN and Infinity into null, which passes every upper bound.
      serialization: 'advanced',
    })
    child.on('message', (message: FromPart) => ('say' in message ? say(message.say) : resolve(message.figures)))
    child.once('exit', (code) => reject(new Error(`the part ended with exit code ${code}`)))
  })
}

/** Runs in the process of a part. */
async function measurePart(name: string, tell: (message: FromPart) => void): Promise<void> {
  const measure = await PARTS[name]?.()
  tell({ figures: (await measure?.((text) => tell({ say: text }))) ?? [] })
  process.disconnect?.()
}

if (process.send === undefined) await main()
else await measurePart(process.argv[2] ?? '', (message) => void process.send?.(message))
