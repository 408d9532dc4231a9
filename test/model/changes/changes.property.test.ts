import { expect, it } from 'vitest'
import { TRIES_ALL } from '../runs.ts'
import { holds } from '../simulator/holds.ts'
import { BY_HAND, DONE, EXPIRED, type Tally } from './oracle.ts'
import { lateSplits, plans, type Runner, renamesInMoves } from './plan.ts'
import { play, REPORTED } from './play.ts'
import { FAILED, KILLED } from './shell.ts'

const PROCEDURES = [
  'add',
  'remove',
  'replace',
  'rename',
  'split',
  'merge',
  'canary',
  'roll back',
  'roll forward',
  'repair',
]
const MODELS: readonly { runner: Runner; histories: number; procedures: readonly string[] }[] = [
  { runner: 'consumer', histories: 25, procedures: [...PROCEDURES, 'move', 'replay'] },
  { runner: 'worker', histories: 20, procedures: PROCEDURES },
]

it.each(MODELS)(
  'in a $runner, each piece of work is done once if the operator follows the guide through any mix of changes',
  { timeout: 1_800_000 },
  async ({ runner, histories, procedures }) => {
    const tally: Tally = new Map()
    await holds(plans, histories, (plan) => play(runner, plan, tally))
    if (process.env['MODEL_TALLY']) process.stdout.write(`${runner}: ${JSON.stringify(Object.fromEntries(tally))}\n`)
    if (!TRIES_ALL) return

    expect([...procedures, REPORTED, KILLED, FAILED].filter((one) => !tally.has(one))).toEqual([])
    // The model would prove little if the commands left much of the work to the operator.
    expect(tally.get(BY_HAND) ?? 0).toBeLessThan((tally.get(DONE) ?? 0) * 0.03)
  },
)

it('a split loses no work of a dead letter that is older than its outbox row', async () => {
  const tally: Tally = new Map()
  await holds(lateSplits, 5, (plan) => play('consumer', plan, tally))
  expect(tally.get(EXPIRED)).toBeGreaterThan(0)
})

it('verify reports nothing after the canary of a move and a rename', async () => {
  await holds(renamesInMoves, 10, (plan) => play('consumer', plan, new Map()))
})
