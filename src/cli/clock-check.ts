import type { Agent, ClientRequest, IncomingMessage } from 'node:http'
import { systemClock } from '../base/clock.ts'
import { formatDuration } from '../ops/format.ts'
import type { Io } from './io.ts'

const MINUTE_MS = 60_000

/** Adds the check to every request of an HTTP agent. */
type ClockCheck = (agent: Agent) => void

/**
 * Warns once if the `Date` header of a response differs from this machine's clock by more than a minute. The SDK
 * silently corrects its signatures, so the command would run and report, for example, that the sweeper has stopped.
 */
export function createClockCheck(io: Io): ClockCheck {
  let hasWarned = false

  const check = ({ headers: { date = '' } }: IncomingMessage): void => {
    const aheadMs = systemClock.now() - Date.parse(date)
    if (hasWarned || Number.isNaN(aheadMs) || Math.abs(aheadMs) <= MINUTE_MS) return

    hasWarned = true
    const amount = formatDuration(Math.round(Math.abs(aheadMs) / MINUTE_MS) * MINUTE_MS)
    io.err(
      `! The clock of this machine is ${amount} ${aheadMs > 0 ? 'ahead of' : 'behind'} AWS. Until you set it, ages, overdue events and recorded times are wrong.\n`,
    )
  }

  return (agent) => {
    const add = Reflect.get(agent, 'addRequest') as (...args: unknown[]) => void
    const addRequest = (request: ClientRequest, ...more: unknown[]): void =>
      add.call(agent, request.once('response', check), ...more)
    Object.assign(agent, { addRequest })
  }
}
