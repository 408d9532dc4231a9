import { isClaimed, isGivenUp, type LedgerState, stateOf } from '../../../src/ledger/format/state.ts'
import { listDeadLetters, listRetries, readStatus, type Selection } from '../../../src/ops/index.ts'
import { rowOf } from '../simulator/edges.ts'
import { LANES } from './plan.ts'
import { type Job, jobOf, laneOf, type World } from './world.ts'

const HANDLERS = ['c/strict', 'c/renamed', 'c/loose']
const DEAD: readonly LedgerState[] = ['exhausted', 'dead', 'redriven']

type Discarding = { readonly select: Selection; readonly retrying: boolean; readonly parked: boolean }

/** Whether an operator who types this selection has asked for the end of this job, in the state that it has now. */
export function mayDiscard(world: World, { select, retrying, parked }: Discarding, job: Job): boolean {
  const { ids, handler = job.handler, group = job.event.group } = select
  if (handler !== job.handler || group !== job.event.group || ids?.includes(job.event.id) === false) return false
  const state = world.record.redriven.has(job.name) ? 'redriven' : world.stateOf(job)
  if (state === 'dead' || state === 'exhausted') return true
  if (state !== 'parked') return retrying || ids !== undefined
  if (parked || ids === undefined) return parked
  const hasFailed = (other: Job): boolean =>
    DEAD.includes(world.stateOf(other)) || (world.stateOf(other) === 'discarded' && world.record.died.has(other.name))
  return select.handler !== undefined || !HANDLERS.some((name) => hasFailed(jobOf(name, job.event)))
}

/** The rules that hold at every moment. */
export function watch({ ledger, data, record, effects, violation }: World): void {
  ledger.onChange(({ before, after }) => {
    const row = rowOf(after)
    const event = record.written.find(({ id }) => id === row?.id)
    if (row === undefined || event === undefined) return
    const { name, lane } = jobOf(row.name, event)
    if (isClaimed(row)) record.redriven.delete(name)
    if (isGivenUp(row)) record.died.add(name)
    if (stateOf(row) === 'forgotten' && !record.forgetting.has(event)) violation(`unasked: ${name} is forgotten`)
    if (stateOf(row) !== 'discarded' || stateOf(rowOf(before)) === 'discarded') return
    if (!record.mayDiscard.has(name)) violation(`unasked: ${name} is discarded, and no dry run has counted it`)
    record.givenUp.add(`${lane} ${event.name}`)
    record.redriven.delete(name)
    if (!effects.includes(name)) record.discarded.add(name)
  })
  data.onChange(({ after }) => {
    const name = after?.pk?.S ?? ''
    if (record.discarded.has(name)) violation(`unasked: ${name} was discarded, and has run`)
    const [handler = '', event = ''] = name.split(' ')
    const lane = laneOf(handler)
    const times = effects.filter((other) => laneEffect(other) === `${lane} ${event}`).length
    if (times > 1 + (record.replays.get(`${lane} ${event[0]}`) ?? 0)) violation(`doubled: ${name}`)
  })
}

const laneEffect = (effect: string): string => effect.replace('renamed', 'strict')

/** The `lane event` that must still have their effect. */
function owed({ record, effects }: World) {
  const had = new Set(effects.map(laneEffect))
  return record.written
    .filter((event) => !record.forgetting.has(event))
    .flatMap((event) => LANES.map((lane) => ({ event, lane, name: `${lane} ${event.name}` })))
    .filter(({ name }) => record.owed.has(name) && !record.givenUp.has(name) && !had.has(name))
}

/** When nothing moves any more, each unfinished job is listed, and only a dead letter holds a group. */
export async function checkListing(world: World): Promise<void> {
  const { violation, operate } = world
  const { items } = await operate((system) => listDeadLetters(system))
  const { concerns = [], holds = [] } = await operate((system) => readStatus(system))
  for (const { event, lane, name } of owed(world)) {
    if (!items.some(({ id, handler }) => id === event.id && laneOf(handler) === lane))
      violation(`untrue: ${name} is not finished, and not listed`)
    if (concerns.every(({ kind }) => kind === 'no-sweeper'))
      violation(`untrue: ${name} is not finished, and all is well`)
  }
  for (const { state, group } of holds)
    if (state !== 'dead') violation(`stuck: group ${group} is held, and its first event is ${state}`)
}

/** After the last redrive, each job has had its effect in order, and nothing is left of its failures. */
export async function checkEnd(world: World): Promise<void> {
  const { violation, operate } = world
  for (const { name } of owed(world)) violation(`lost: ${name}`)
  const listed = await operate((system) => Promise.all([listDeadLetters(system), listRetries(system, {})]))
  for (const { items } of listed)
    for (const { handler, state } of items) violation(`stuck: ${handler} is listed as ${state}`)
  for (const { sk, data } of world.ledger.items()) if (data !== undefined) violation(`stuck: ${sk?.S} is still stored`)
  for (const group of ['g', 'h']) checkOrder(world, group)
}

function checkOrder({ effects, record, deployed, violation }: World, group: string): void {
  const isReplayed = record.replays.has(`strict ${group}`)
  // Under its new name, the handler gets new events before the old hold is moved. A replay then starts from the first.
  if (deployed.strict !== 'strict' && isReplayed) return
  const order = effects
    .map(laneEffect)
    .flatMap((effect) => (effect.startsWith(`strict ${group}`) ? effect.slice('strict '.length) : []))
    .filter((event) => deployed.strict === 'strict' || record.beforeRename.has(event))
    .map((event) => Number(event.slice(1)))
  const first = [...new Set(order)]
  if (first.some((sequence, n) => sequence < (first[n - 1] ?? 0))) violation(`reordered: ${group} ran as ${order}`)
  const isWhole = record.written.every(
    (event) => event.group !== group || !(record.forgetting.has(event) || record.givenUp.has(`strict ${event.name}`)),
  )
  if (isWhole && order.at(-1) !== first.at(-1))
    violation(`reordered: ${group} ran as ${order}, and ends with an old event`)
}
