import { plainItem } from '../../aws/marshal.ts'
import { repeatedEvent } from '../../table/hashed-row.ts'
import { rowState } from '../../table/row.ts'
import type { Call } from '../call.ts'
import { type CancelState, cancelStateOf } from '../cancel-row.ts'
import type { ExistingEvent } from '../plan-attempt.ts'
import type { RowAction } from '../row-action.ts'
import type { RowAtKey } from './decide-cancellation.ts'

/**
 * Describes the existing item at a key that the transaction writes to. `stored` is set if an earlier call wrote the
 * same event. `cancel` is the state of an event that this call tries to cancel.
 */
export type RowClassification = {
  readonly found: RowAtKey
  readonly stored?: ExistingEvent
  readonly cancel?: CancelState
}

type Item = Readonly<Record<string, unknown>>

/**
 * Classifies the existing outbox row at a key that the transaction writes to, for example as this call's own write, a
 * duplicate or a conflict. The item may have plain values or AttributeValues.
 */
export function classifyRow(call: Call, action: RowAction, item: Item | undefined): RowClassification {
  const { holds, expected } = action
  const row = item && plainItem(item)
  const cancel = cancelStateOf(row)
  if (row?.['canceled'] === call.id) return { found: 'own', cancel }
  if (row?.['call'] === call.id) return { found: 'own' }

  const compare = (isAsExpected: boolean): RowAtKey => (isAsExpected ? 'as-expected' : 'other')
  switch (holds) {
    case 'pointer':
      return { found: compare(row?.['call'] === expected) }
    case 'replaced':
      return { found: compare(row?.['id'] === expected && cancel === 'scheduled') }
    case 'cancel':
      return { found: compare(cancel === expected), cancel }
    default:
      return row === undefined ? { found: 'as-expected' } : classifyEventRow(call, action, row)
  }
}

function classifyEventRow({ drafts }: Call, { holds, draftIndex }: RowAction, row: Item): RowClassification {
  const { id, hash, canceled } = row
  const draft = draftIndex === undefined ? undefined : drafts[draftIndex]
  if (draft !== undefined && id === draft.id) return { found: 'own' }
  if (holds === 'key' && canceled !== undefined && id === undefined) return { found: 'canceled' }

  const repeated = id === undefined && draft && repeatedEvent(row['body'], draft)
  if (repeated) return { found: 'equal', stored: { ...stateOf(row), ...repeated } }

  const hasSameHash = hash === draft?.hash || (hash !== undefined && hash === draft?.wholeHash)
  if (holds !== 'key' || !hasSameHash || typeof id !== 'string') return { found: 'other' }
  return { found: 'equal', stored: { id, ...stateOf(row) } }
}

function stateOf({ sequence, shard, canceled, due }: Item): ExistingEvent {
  if (typeof sequence === 'number') return { sequence, state: 'stored' }
  const state = rowState(shard as string | undefined, canceled)
  if (state === 'scheduled') return { state, deliverAt: new Date(Number(due)).toJSON() }
  return { state: state === 'worker' ? 'pending' : state }
}
