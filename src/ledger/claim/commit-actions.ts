import { asUpdate, RETURN_STORED } from '../../aws/update.ts'
import { formatSequence } from '../../event/event.ts'
import type { InternalItem, InternalWrite } from '../../transaction/item-forms.ts'
import { type Item, type ItemKey, ledgerRowKey, pageKey } from '../format/items.ts'
import type { CommitEffects, NextPage } from '../format/ledger-row.ts'
import { toSeconds } from '../store/dynamo-transactions.ts'
import type { Claim } from './decide-claim.ts'
import { toCommitted, toNextPage, type WriteTimes } from './transitions.ts'

/**
 * Builds the transaction action with which `ctx.commit` marks the event as handled. It is conditional on the claim's
 * fencing token. So if process A freezes and process B takes over the event, A's whole transaction writes nothing:
 *
 *     A: claims (token t1) ── frozen ───────────────────── items + done if t1 ──▶ refused as a whole
 *     B:                  lease ends ── claims (token t2) ── items + done if t2 ──▶ written
 */
export function completionAction(
  tableName: string,
  claim: Claim,
  written: CommitEffects,
  times: WriteTimes,
): InternalWrite {
  return action(tableName, ledgerRowKey(claim), toCommitted(claim, written, times), claim)
}

/**
 * Builds the ledger's part of the transaction for a `ctx.commit` with a `next` cursor. One action stores the cursor in
 * the event's ledger row, on condition that this process still owns the claim. If the commit writes follow-up events, a
 * second action lists them in a separate ledger item for this page.
 */
export function pageActions(
  tableName: string,
  claim: Claim,
  page: NextPage,
  written: CommitEffects | undefined,
  times: WriteTimes,
): readonly InternalWrite[] {
  const row = action(tableName, ledgerRowKey(claim), toNextPage(claim, page, written?.lastDeliverAt, times), claim)
  if (written === undefined) return [row]

  const { now, keepSeconds } = times
  const expires = toSeconds(Math.max(now, written.lastDeliverAt ?? 0)) + keepSeconds
  const names = { wrote: JSON.stringify(written.events), changed: now, expires }
  // Each page needs its own item. Its key includes `runs`, the total number of handler calls for this event. So even a
  // replay, which starts at the first page again, overwrites no item.
  return [row, action(tableName, pageKey(claim, formatSequence(claim.runs)), names)]
}

function action(tableName: string, key: ItemKey, changes: Item, owner?: Claim): InternalWrite {
  const remove = Object.keys(changes).filter((name) => changes[name] === undefined)
  // The cast is needed because the attribute `paged` is a nested map, which `InternalItem` does not allow. It is safe,
  // because maps are marshalled correctly for both the document client and the low-level client.
  const set = Object.fromEntries(Object.entries(changes).filter(([, value]) => value !== undefined)) as InternalItem
  const expect = owner === undefined ? {} : { token: owner.token, status: owner.status }
  const update = asUpdate<InternalItem[string]>(tableName, key, { set, remove, expect })
  return { Update: { ...update, ...RETURN_STORED } }
}
