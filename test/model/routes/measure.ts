import { parseArgs } from 'node:util'
import { type FaultPlan, playFault, SHAPES, type Shape } from './brief-fault.ts'

/**
 * Prints the delays after a fault of one of two queues, as the worst of several seeds. All of it takes about half an
 * hour. `--rate`, `--seconds` and `--shape` choose a part, and `--plan` takes more members of a `FaultPlan` as JSON.
 */
const { values } = parseArgs({
  options: {
    rate: { type: 'string', default: '1,20,300' },
    seconds: { type: 'string', default: '0.5,5,25,60' },
    shape: { type: 'string', default: Object.keys(SHAPES).join() },
    seeds: { type: 'string', default: '5' },
    plan: { type: 'string', default: '{}' },
  },
})
const FIGURES = ['caughtUpSeconds', 'otherSeconds', 'swept', 'lost', 'reordered', 'duplicates', 'longestChain'] as const

async function measure(plan: FaultPlan): Promise<void> {
  const results: Awaited<ReturnType<typeof playFault>>[] = []
  for (let seed = 1; seed <= Number(values.seeds); seed += 1) results.push(await playFault({ ...plan, seed }))
  const worst = FIGURES.map((name) => `${name} ${Number(Math.max(...results.map((one) => one[name])).toFixed(1))}`)
  process.stdout.write(`${plan.rate}/s, ${plan.seconds} s, ${plan.shape}: ${worst.join(', ')}\n`)
}

for (const rate of values.rate.split(',').map(Number))
  for (const seconds of values.seconds.split(',').map(Number))
    for (const shape of values.shape.split(',') as Shape[])
      await measure({ rate, seconds, shape, ...JSON.parse(values.plan) })
