import { hookIn } from '../base/lambda-context.ts'
import { type ConsumerDeclaration, type ConsumerOutline, outlineOf } from '../deployment/declaration.ts'
import type { Cancel, NewEvent } from '../event/event.ts'
import type { ClientWrite } from '../outbox/item-forms.ts'

/**
 * The `Symbol.for` key under which the test kit and `dev` put a reporting callback on the Lambda context. Using the
 * context lets this work even if the consumer is wrapped in middleware. It is never set on AWS.
 */
export const REPORT = 'dynamodb-outbox.report'

/**
 * The `Symbol.for` key that the test kit's fake event source mapping sets on the Lambda context. It tells the consumer
 * that it may delete finished messages early, as with a real mapping.
 */
export const MAPPED = 'dynamodb-outbox.mapped'

/** What a handler has written with `ctx.commit`. */
export type Committed = {
  /** The transaction items, exactly as the handler passed them. */
  readonly items: readonly ClientWrite[]
  /** The events that the handler passed. */
  readonly events: readonly NewEvent[]
  /** The events and timers that the handler asked to cancel. */
  readonly cancels: readonly Cancel[]
}

export type Report =
  | { readonly outline: ConsumerOutline }
  | { readonly id: string; readonly handler: string; readonly committed: Committed }
  /** How long one call of a handler took. */
  | { readonly id: string; readonly handler: string; readonly ms: number }
  /**
   * The handler threw after a successful commit. The ledger does not record this error, because the event counts as
   * handled.
   */
  | { readonly id: string; readonly handler: string; readonly threwAfterCommit: true }
  /**
   * A commit that was sent to DynamoDB. It is reported even if its condition failed, because it still shows which IAM
   * permissions the handler needs.
   */
  | { readonly handler: string; readonly sent: Committed }

export type Reporter = (report: Report) => void

/**
 * The test kit and `dev` put a reporting callback on the Lambda context. This function sends it the consumer's handlers
 * and event types, and returns it for later reports. Returns undefined on AWS, where there is no callback.
 */
export function beginReports(registry: ConsumerDeclaration, context: object): Reporter | undefined {
  const report = hookIn<Reporter>(context, Symbol.for(REPORT))
  if (report === undefined) return undefined
  report({ outline: outlineOf(registry) })
  return report
}
