import { hookIn } from '../base/lambda-context.ts'
import { type ConsumerDeclaration, type ConsumerOutline, outlineOf } from '../deployment/declaration.ts'
import type { Cancel, NewEvent } from '../event/event.ts'
import type { ClientWrite } from '../outbox/item-forms.ts'

/**
 * The name of a symbol. Under it, the test kit and `dev` put a function into the context of an invocation, and the consumer
 * reports to it. So it also works for a consumer inside middleware. The context on AWS never has it.
 */
export const REPORT = 'dynamodb-outbox.report'

/**
 * The name of a symbol. The test kit's mapping puts it into the context: like Lambda, it does not mind if the consumer
 * deletes a finished message first.
 */
export const MAPPED = 'dynamodb-outbox.mapped'

/** What a handler has written with `ctx.commit`. */
export type Committed = {
  /** Its own actions, as it has passed them. */
  readonly items: readonly ClientWrite[]
  /** The events that it has passed. */
  readonly events: readonly NewEvent[]
  /** The events and timers that it has asked to cancel. */
  readonly cancels: readonly Cancel[]
}

export type Report =
  | { readonly outline: ConsumerOutline }
  | { readonly id: string; readonly handler: string; readonly committed: Committed }
  /** How long one call of a handler took. */
  | { readonly id: string; readonly handler: string; readonly ms: number }
  /** The ledger does not store this, because the event counts as handled. */
  | { readonly id: string; readonly handler: string; readonly threwAfterCommit: true }
  /** A commit that DynamoDB has got. Its condition may have failed, but it needs its permissions all the same. */
  | { readonly handler: string; readonly sent: Committed }

export type Reporter = (report: Report) => void

/** If the context asks for reports: reports the outline, and returns the function that takes further reports. */
export function beginReports(registry: ConsumerDeclaration, context: object): Reporter | undefined {
  const report = hookIn<Reporter>(context, Symbol.for(REPORT))
  if (report === undefined) return undefined
  report({ outline: outlineOf(registry) })
  return report
}
