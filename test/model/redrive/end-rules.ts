import type { World } from './world.ts'

/**
 * Checks that each handler commits a group's redriven events in order, even if an operator's process crashes. This
 * applies only if the queue is FIFO, every redrive selects all dead letters, and no handler fails again.
 */
export function watchEffects({ plan, data, dead, transcript, violation }: World): void {
  const isPlain =
    plan.fifo && plan.passes.every(({ select }) => select === 'all') && plan.scripts.flat().every((act) => act === 'ok')
  if (!isPlain) return
  const last = new Map<string, number>()
  data.onChange(({ after }) => {
    const [id, handler] = (after?.pk?.S ?? '').split(' ')
    const identity = dead.find((one) => one.id === id)?.identity
    if (identity === undefined || !('group' in identity)) return
    const key = `${identity.group} ${handler}`
    if ((last.get(key) ?? 0) > identity.sequence)
      violation(`${handler} committed ${transcript.nameOf(id ?? '')} after a later event of the same group`)
    last.set(key, identity.sequence)
  })
}

/** Describes the unfinished work: messages in either queue, and handlers that have not committed their dead letter. */
export function unfinished({ queue, deadLetters, dead, data, transcript }: World): string[] {
  const queues = [queue, deadLetters].flatMap(({ name, depth }) => {
    const { visible, invisible } = depth()
    return visible + invisible === 0 ? [] : [`${visible + invisible} in ${name}`]
  })
  const effects = dead.flatMap(({ id, handlers }) =>
    handlers.flatMap((handler) =>
      data.get(`${id} ${handler}`, '-') === undefined ? [`${handler} for ${transcript.nameOf(id)}`] : [],
    ),
  )
  return [...queues, ...effects]
}

/** Checks that each dead letter's handler has committed exactly once, and that no other handler has committed. */
export function checkEnd(world: World): void {
  const { dead, data, violation } = world
  const left = unfinished(world)
  if (left.length > 0) violation(`work is still unfinished long after faults stopped: ${left.join('; ')}`)
  const wanted = new Set(dead.flatMap(({ id, handlers }) => handlers.map((handler) => `${id} ${handler}`)))
  for (const { pk, n } of data.items()) {
    if (!wanted.has(pk?.S ?? ''))
      violation(`${pk?.S}: the handler committed, although it had no dead letter for this event`)
    if (n?.N !== '1') violation(`${pk?.S}: the handler committed ${n?.N} times; expected once`)
  }
}
