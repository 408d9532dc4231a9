import { pathToFileURL } from 'node:url'
import type { Committed } from '../consumer/local-report.ts'
import type { LedgerRow } from '../ledger/ledger-row.ts'
import { isClosed, openState, stateOf } from '../ledger/state.ts'
import { given } from '../options.ts'
import type { Thrown } from '../thrown.ts'

/** What happened to an event in a handler, and what follows. The terminal and the page use the same words. */
export type HandlerResult = Pick<LedgerRow, 'name' | 'token'> & {
  /** One word, for lists and colors. `closed`: an operator has ended it. */
  readonly state: 'done' | 'failed' | 'dead' | 'waits' | 'parked' | 'crashed' | 'running' | 'closed'
  readonly text: string
  /** Why it failed or waits. Absent after a success, although the row keeps the reason of an earlier attempt. */
  readonly failure?: string
  readonly thrown?: Thrown
  /** Only `dev` knows it. */
  readonly committed?: Committed
}

/** How an invocation has ended. Only `dev` knows it. Without it, a handler without a result is still running. */
export type Ending = { readonly timedOut: boolean; readonly output: string }

export function describeState(row: LedgerRow, ending?: Ending): HandlerResult {
  const { name, token, attempts, failure, errors } = row
  const thrown = errors?.findLast(({ attempt }) => attempt === attempts)
  const failed = { name, token, ...given({ failure, thrown }) }
  switch (openState(row)) {
    case 'done': {
      if (isClosed(row)) return { name, token, state: 'closed', text: `${stateOf(row)}, not handled here` }
      const text = threwAfterCommit(name, ending) ? 'done, but it threw after ctx.commit: this is not retried' : 'done'
      return { name, token, state: 'done', text }
    }
    case 'dead':
      if (stateOf(row) === 'redriven') return { ...failed, state: 'dead', text: 'redriven, not run again yet' }
      return { ...failed, state: 'dead', text: `gave up after ${attempts} attempt${attempts === 1 ? '' : 's'}` }
    case 'parked':
      return { name, token, state: 'parked', text: 'parked behind a dead letter of its group' }
    case 'waiting': {
      const reason = given({ failure: failure?.replace(/^waits because of /, '') })
      return { name, token, state: 'waits', text: 'waits, will be retried', ...reason }
    }
    case 'retrying':
      return { ...failed, state: 'failed', text: 'failed, will be retried' }
    case 'running':
      if (ending === undefined) return { name, token, state: 'running', text: 'running' }
      if (ending.timedOut) return { name, token, state: 'failed', text: 'timed out, will be retried' }
      return { name, token, state: 'crashed', text: 'its process crashed, will be retried after a minute' }
  }
}

const WORST_FIRST: readonly HandlerResult['state'][] = [
  'dead',
  'crashed',
  'failed',
  'parked',
  'waits',
  'running',
  'closed',
  'done',
]

/** One word for all handlers of an event. It is `done` only if each of them is. */
export function worstState(results: readonly Pick<HandlerResult, 'state'>[]): HandlerResult['state'] | undefined {
  return WORST_FIRST.find((worst) => results.some(({ state }) => state === worst))
}

/** The frame of this package that calls a handler, if it is not bundled. */
const CALLS_HANDLER = /Object\.run \(.*(dynamodb-outbox.dist|src.consumer.handler\.ts)/

/** The handler's own frames and the causes of an error, line by line. Paths are relative to the working folder. */
export function stackOf(thrown: Thrown | undefined): readonly string[] {
  if (thrown === undefined) return []
  const here = pathToFileURL('./').href
  const at = (frame: string): string => `at ${frame.replace(here, '')}`
  const causes = thrown.causes.flatMap(({ name, message, frames }) => [
    `caused by ${name}: ${message}`,
    ...frames.map(at),
  ])
  const consumer = thrown.frames.findIndex((frame) => CALLS_HANDLER.test(frame))
  const own = consumer > 0 ? thrown.frames.slice(0, consumer) : thrown.frames
  return [...own.map(at), ...causes]
}

/** Only the log of the consumer says so. In the ledger, the event is done. */
function threwAfterCommit(name: string, { output = '' }: Partial<Ending> = {}): boolean {
  const isAbout = (line: string): boolean => line.includes('handler threw after') && line.includes(JSON.stringify(name))
  return output.split('\n').some(isAbout)
}
