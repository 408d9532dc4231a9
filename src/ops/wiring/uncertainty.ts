import type { Unchecked } from '../unchecked.ts'

/**
 * A reason why it is uncertain which handlers still have to run an event. Branch on `kind`, never on the formatted
 * message.
 */
export type Uncertainty =
  | { readonly kind: keyof typeof ABOUT_CONSUMER; readonly consumer: string }
  | { readonly kind: 'ledger-denied'; readonly consumer: string; readonly ledgerTable: string }
  | { readonly kind: 'several-workers'; readonly workers: readonly string[] }
  | { readonly kind: keyof typeof ABOUT_EVENT }

export type OnUncertainty = (uncertainty: Uncertainty) => void

/**
 * For each reason why an event's handlers may be uncertain: `true` if a handler that we do not know about could receive
 * the event. `false` if all possible handlers are known, and it is only uncertain which of them will run.
 */
const HIDES_HANDLERS = {
  'no-manifest': true,
  'ledger-denied': true,
  'decode-first': true,
  'foreign-destination': true,
  'destinations-not-stored': true,
  'no-trace': true,
  'no-worker': true,
  'types-unknown': false,
  'version-unknown': false,
  'sometimes-ignored': false,
  'ledger-expired': false,
  'no-outbox-row': false,
  'routes-not-stored': false,
  'several-workers': false,
} satisfies Record<Uncertainty['kind'], boolean>

/**
 * Whether an unknown handler could still run the event. If so, an operation such as `discard --related` cannot be sure
 * that it has stopped the event.
 */
export function hidesHandlers({ kind }: Uncertainty): boolean {
  return HIDES_HANDLERS[kind]
}

const ABOUT_CONSUMER = {
  'no-manifest': 'it has never stored its handlers. It has not run yet, or lacks write access to its ledger',
  'types-unknown': 'its deployed version has not run yet, and does not declare the types of its handlers',
  'version-unknown': 'the version that took the event has not stored its handlers',
  'sometimes-ignored': 'one of its versions ignores the type, and another one handles it',
  'decode-first': 'only its `decode` knows the id and type of an event',
  'ledger-expired': 'the event is older than its ledger remembers',
  'no-outbox-row': 'that needs the event’s row in the outbox table',
}

const ABOUT_EVENT = {
  'foreign-destination':
    'handlers behind a bus or topic, or behind a queue of no known consumer, that have not started',
  'destinations-not-stored': 'handlers that have not started: the relay has not stored where it sent the event',
  'routes-not-stored':
    'which consumers get an event that is not sent yet: no sweeper has stored the routes. All that take its type are named',
  'no-trace': 'where some events were sent: their outbox rows were not found, and no known handler takes them',
  'no-worker':
    'handlers of workers that have not started: no known ledger has a worker for this type. If one has run, name its ledger (--ledger-table), with dynamodb:Query on it',
}

export function uncertaintyText(uncertainty: Uncertainty): string {
  if (uncertainty.kind === 'several-workers')
    return `which of the workers ${uncertainty.workers.join(', ')} takes this source`
  if (!('consumer' in uncertainty)) return ABOUT_EVENT[uncertainty.kind]

  const why =
    uncertainty.kind === 'ledger-denied'
      ? `that needs dynamodb:Query on table ${uncertainty.ledgerTable}`
      : ABOUT_CONSUMER[uncertainty.kind]
  return `which handlers of ${uncertainty.consumer} have not started: ${why}`
}

/**
 * Returns a callback that turns each uncertainty about an event's handlers into a warning in `unchecked`.
 */
export function addUncertaintyTo(unchecked: Unchecked): OnUncertainty {
  return (uncertainty) => void unchecked.add(uncertaintyText(uncertainty))
}
