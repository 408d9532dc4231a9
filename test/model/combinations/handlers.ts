import { type HandleFunction, type Handler, on, permanentError, retryLater } from '../../../src/consumer/index.ts'
import type { Decode } from '../../../src/consumer/message.ts'
import { DAY } from '../../support/durations.ts'
import type { Process } from '../simulator/process.ts'
import { increment, type Site } from '../simulator/site.ts'
import type { EventType, Lane, Retries, Trouble } from './plan.ts'
import type { Facts } from './record.ts'

type World = Site & Facts

/** A page of a long job takes this part of the function's timeout, so each page needs an invocation. */
const PAGE_SHARE = 0.8

const hang = (): Promise<never> => new Promise(() => {})

/** The handlers that are deployed now. Each commit is an effect with the name `<handler> <event> <page>`. */
export function handlersOf(world: World, process: Process): Handler[] {
  const { plan, deployed } = world
  const main = (type: EventType): Handler =>
    on(type, deployed.name, handleAs(world, process, 'main', deployed.name), {
      ...optionsOf(plan.retries[type]),
      onDeadLetter: plan.holds ? 'hold' : 'continue',
    })
  const side = on('t', 'side', handleAs(world, process, 'side', 'side'), {
    ...optionsOf(plan.retries.side),
    onDeadLetter: 'continue',
  })
  return [main('t'), main('u'), ...(plan.hasSide ? [side] : [])]
}

function optionsOf({ maxAttempts, backoffSeconds }: Retries) {
  return { maxAttempts, backoff: { firstSeconds: backoffSeconds, capSeconds: backoffSeconds } }
}

function handleAs(world: World, process: Process, lane: Lane, handler: string): HandleFunction {
  return async ({ data }, { cursor, commit, signal }) => {
    const event = world.eventNamed(String(data))
    const { trouble, times, pages } = event[lane]
    const page: number = cursor ?? 1
    const isTroubled = !world.faultsAreOff() && page === pages && event.troubles[lane]++ < times
    world.transcript.tell(process.name, `runs ${handler} ${event.name}, page ${page}: ${isTroubled ? trouble : 'ok'}`)
    if (isTroubled) await cause(trouble, process, signal)
    if (pages > 1 && !world.faultsAreOff())
      await process.clock.sleep(PAGE_SHARE * world.plan.functionSeconds * 1000, signal)
    await commit([increment(`${handler} ${event.name} ${page}`)], { next: page < pages && page + 1 })
  }
}

function cause(trouble: Trouble, process: Process, signal: AbortSignal): Promise<unknown> {
  switch (trouble) {
    case 'permanent':
      throw permanentError('planned')
    case 'throw':
      throw new Error('planned')
    case 'later':
      throw retryLater({ seconds: 40_000 })
    case 'hang':
      return process.clock.sleep(DAY, signal)
    case 'deaf':
      return hang()
    case 'crash':
      process.kill('by its handler')
      return hang()
  }
}

export const foreignBody = (type: EventType, name: string): string => JSON.stringify({ kind: type, name })

export function decodeIn({ deployed }: World, body: string): ReturnType<Decode> {
  if (deployed.isDecodeBroken) throw new Error('planned')
  const { kind, name } = JSON.parse(body)
  return { id: name, source: 'partner', type: kind, data: name }
}
