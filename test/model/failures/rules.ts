import { listDeadLetters, listRetries, readStatus } from '../../../src/ops/index.ts'
import { textOf } from '../stage/places.ts'
import { HANDLERS } from './plan.ts'
import type { World } from './world.ts'

/** The rules that hold at every moment. */
export function watch({ plan, data, outbox, ledger, told, effects, breach }: World): void {
  data.onChange(({ after }) => {
    const job = after?.pk?.S ?? ''
    if (after?.n?.N !== '1') breach(`doubled: ${job}`)
    if (told.discarded.has(job)) breach(`untrue: ${job} was discarded, and has its effect`)
    const [lane] = /^strict [gh]/.exec(job) ?? []
    if (plan.runner !== 'worker' && lane && effects.some((other) => other.startsWith(lane) && other > job))
      breach(`reordered: ${job} after a later one`)
  })
  for (const table of [outbox, ledger])
    table.onChange(({ after }) => {
      for (const secret of told.forgotten.keys())
        if (textOf(after).includes(secret)) breach(`reappeared: ${secret} in ${after?.sk?.S}`)
    })
}

/** The jobs that must still have their effect. */
function owed({ written, told, effects }: World) {
  return written
    .filter(({ name }) => !told.givenUp.has(name))
    .flatMap(({ id, name }) => HANDLERS.map((handler) => ({ id, handler, job: `${handler} ${name}` })))
    .filter(({ job }) => !effects.includes(job))
}

/** When nothing moves any more, each unfinished job is listed once. `isTidy`: no command was cut short. */
export async function checkListing(world: World, isTidy: boolean): Promise<void> {
  const { breach, operate } = world
  const { items } = await operate((system) => listDeadLetters(system))
  const { concerns = [], holds = [] } = await operate((system) => readStatus(system))
  for (const { id, handler, job } of owed(world)) {
    const times = items.filter((item) => item.id === id && [`c/${handler}`, 'worker'].includes(item.handler)).length
    if (times !== 1) breach(`untrue: ${job} is not finished, and listed ${times} times`)
    if (concerns.every(({ kind }) => kind === 'no-sweeper')) breach(`untrue: ${job} is not finished, and all is well`)
  }
  for (const { state, group } of holds)
    if (isTidy && state !== 'dead') breach(`stuck: group ${group} is held, and its first event is ${state}`)
}

/** After the last redrive, each job has had its effect, and nothing is left of its failures. */
export async function checkEnd(world: World): Promise<void> {
  const { breach, operate, logs } = world
  for (const { job } of owed(world)) breach(`lost: ${job}`)
  const listed = await operate((system) => Promise.all([listDeadLetters(system), listRetries(system, {})]))
  for (const { items } of listed)
    for (const { handler, state } of items) breach(`stuck: ${handler} is listed as ${state}`)
  for (const { sk, data } of world.ledger.items()) if (data !== undefined) breach(`stuck: ${sk?.S} is still stored`)
  if (world.deadLetters.depth().visible > 0) breach('stuck: a copy keeps the alarm on')
  if (logs.some((line) => line.includes('secret-'))) breach('leaked: a log has data of an event')
}
