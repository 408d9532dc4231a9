import { listDeadLetters, listRetries, readStatus } from '../../../src/ops/index.ts'
import { textOf } from '../simulator/places.ts'
import { HANDLERS } from './plan.ts'
import type { World } from './world.ts'

/** The rules that hold at every moment. */
export function watch({ plan, data, outbox, ledger, told, effects, violation }: World): void {
  data.onChange(({ after }) => {
    const job = after?.pk?.S ?? ''
    if (after?.n?.N !== '1') violation(`doubled: ${job}`)
    if (told.discarded.has(job)) violation(`untrue: ${job} was discarded, and has its effect`)
    const [lane] = /^strict [gh]/.exec(job) ?? []
    if (plan.runner !== 'worker' && lane && effects.some((other) => other.startsWith(lane) && other > job))
      violation(`reordered: ${job} after a later one`)
  })
  for (const table of [outbox, ledger])
    table.onChange(({ after }) => {
      for (const secret of told.forgotten.keys())
        if (textOf(after).includes(secret)) violation(`reappeared: ${secret} in ${after?.sk?.S}`)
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
  const { violation, operate } = world
  const { items } = await operate((system) => listDeadLetters(system))
  const { concerns = [], holds = [] } = await operate((system) => readStatus(system))
  for (const { id, handler, job } of owed(world)) {
    const times = items.filter((item) => item.id === id && [`c/${handler}`, 'worker'].includes(item.handler)).length
    if (times !== 1) violation(`untrue: ${job} is not finished, and listed ${times} times`)
    if (concerns.every(({ kind }) => kind === 'no-sweeper'))
      violation(`untrue: ${job} is not finished, and all is well`)
  }
  for (const { state, group } of holds)
    if (isTidy && state !== 'dead') violation(`stuck: group ${group} is held, and its first event is ${state}`)
}

/** After the last redrive, each job has had its effect, and nothing is left of its failures. */
export async function checkEnd(world: World): Promise<void> {
  const { violation, operate, logs } = world
  for (const { job } of owed(world)) violation(`lost: ${job}`)
  const listed = await operate((system) => Promise.all([listDeadLetters(system), listRetries(system, {})]))
  for (const { items } of listed)
    for (const { handler, state } of items) violation(`stuck: ${handler} is listed as ${state}`)
  for (const { sk, data } of world.ledger.items()) if (data !== undefined) violation(`stuck: ${sk?.S} is still stored`)
  if (world.deadLetters.depth().visible > 0) violation('stuck: a copy keeps the alarm on')
  if (logs.some((line) => line.includes('secret-'))) violation('leaked: a log has data of an event')
}
