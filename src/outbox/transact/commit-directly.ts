import { OutboxError } from '../../base/errors.ts'
import { checkOptions, checkType, invalidSetting, isText } from '../../base/options.ts'
import { TRACEPARENT } from '../../event/inherited-headers.ts'
import { invalidEvent, isAttributeText } from '../../event/validate.ts'
import {
  type CommitDeps,
  type CustomSend,
  checkLists,
  type DeliveryKind,
  type DirectSteps,
  type Draft,
} from '../call.ts'
import { checkForm } from '../check-transaction.ts'
import type { CommitOutcome, CommitRequest } from '../commit.ts'
import { type ClientKind, type ClientWrite, marshalAction, type SendTransaction } from '../item-forms.ts'
import { commitTransaction } from './commit-transaction.ts'

const OPTIONS = {
  writes: true,
  guards: true,
  guardsFor: true,
  handled: true,
  events: true,
  cancels: true,
  onExisting: true,
  deadline: true,
  send: true,
  token: true,
} satisfies Record<keyof CommitRequest, true>

const STEPS: DirectSteps = { checkWrites, checkOutbox, checkDelivery, currentTrace }

/**
 * Validates the request's options, and then commits the transaction. This is the entry point for requests that may come
 * straight from user code.
 */
export async function commitDirectly(deps: CommitDeps, request: CommitRequest): Promise<CommitOutcome> {
  checkOptions('transaction', request, OPTIONS)
  checkLists(request)
  const { onExisting, send, token } = request
  if (onExisting !== 'cancel' && onExisting !== 'commit')
    throw invalidSetting('onExisting', 'must be "cancel" or "commit"')
  checkType('send', send, 'function')
  if (token !== undefined && !(isText(token) && token.length <= 36))
    throw invalidSetting('token', 'must be text of 1–36 characters')
  return await commitTransaction({ ...deps, direct: STEPS, send: send && customSend(send, deps.session.kind) }, request)
}

/**
 * Wraps the user's `send` function. The wrapper appends this package's actions (`own`) to the user's writes, and
 * marshals them if the user has a low-level `DynamoDBClient`.
 */
function customSend(send: SendTransaction, kind: ClientKind): CustomSend {
  return (writes, own, ClientRequestToken) => {
    const converted = kind === 'client' ? own.map(marshalAction) : (own as readonly ClientWrite[])
    return send({ TransactItems: [...writes, ...converted], ClientRequestToken })
  }
}

function checkWrites({ writes, guards, send }: CommitRequest, kind: ClientKind): void {
  // Writes must normally be in the client's format: plain values or AttributeValues. A request with `guards` comes from
  // `ctx.commit`, and may use either format, because a handler's types cannot know which client is used. That exception
  // does not apply with a custom `send` function, which gets the writes unconverted.
  const takesBothForms = guards !== undefined && send === undefined
  for (const [n, write] of writes.entries()) checkForm(write, n, takesBothForms ? undefined : kind)
}

function checkOutbox({ events, cancels = [] }: CommitRequest, outbox: CommitDeps['outbox']): void {
  if (outbox === undefined && events.length + cancels.length > 0)
    throw new OutboxError('INVALID_USE', 'Events need an outbox. Create one for this consumer with createOutbox.')
}

function checkDelivery(drafts: readonly Draft[], delivery: DeliveryKind): void {
  const later = drafts.find(({ deliverAt }) => deliverAt !== undefined)
  if (later !== undefined && delivery === 'worker')
    throw invalidEvent(
      `${later.path}.deliverAt`,
      'cannot be used with workers: they take every event at once. Leave it out, or let the relay deliver the events',
    )
}

/** The current `traceparent`. An invalid one is left out, because tracing must never make a write fail. */
function currentTrace(outbox: CommitDeps['outbox']): string | undefined {
  try {
    const text: unknown = outbox?.traceparent?.()
    return typeof text === 'string' && isAttributeText(text) && TRACEPARENT.test(text) ? text : undefined
  } catch {
    return undefined
  }
}
