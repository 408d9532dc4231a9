import { checkOptions, checkType, invalidSetting } from '../base/options.ts'
import { checkForm } from './check-transaction.ts'
import type { CommitRequest } from './commit.ts'
import type { ClientKind } from './item-forms.ts'

const OPTIONS = {
  writes: true,
  guards: true,
  guardsFor: true,
  handled: true,
  events: true,
  cancels: true,
  onExisting: true,
  deadline: true,
  // A builder's method `send()` may be the one that starts this transaction.
  send: 'own',
} satisfies Record<keyof CommitRequest, true | 'own'>

export function checkRequest(given: CommitRequest): CommitRequest {
  const request = checkOptions('transaction', given, OPTIONS)
  const { writes, events, cancels = [], onExisting, send } = request
  if (!Array.isArray(writes)) throw invalidSetting('writes', 'must be an array of actions')
  if (!Array.isArray(events)) throw invalidSetting('events', 'must be an array of events')
  if (!Array.isArray(cancels))
    throw invalidSetting('cancels', 'must be an array of events, each with source, and key or timer')
  if (onExisting !== 'cancel' && onExisting !== 'commit')
    throw invalidSetting('onExisting', 'must be "cancel" or "commit"')
  checkType('send', send, 'function')
  return request
}

export function checkWrites({ writes, guards, send }: CommitRequest, kind: ClientKind): void {
  // Writes must normally be in the client's format: plain values or AttributeValues. A request with `guards` comes from
  // `ctx.commit`, and may use either format, because a handler's types cannot know which client is used. That exception
  // does not apply with a custom `send` function, which gets the writes unconverted.
  const takesBothForms = guards !== undefined && send === undefined
  for (const [n, write] of writes.entries()) checkForm(write, n, takesBothForms ? undefined : kind)
}
