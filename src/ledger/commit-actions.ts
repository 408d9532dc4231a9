import { asUpdate, RETURN_STORED } from '../aws/update.ts'
import { formatSequence } from '../event/event.ts'
import type { InternalItem, InternalWrite } from '../outbox/item-forms.ts'
import type { Claim } from './decide-claim.ts'
import { seconds } from './dynamo-transactions.ts'
import { type Item, type ItemKey, pageKey, rowKey } from './items.ts'
import type { NextPage, Written } from './ledger-row.ts'
import { type Times, toCommitted, toNextPage } from './transitions.ts'

/**
 * Marks the event as done, as part of a transaction. Like every other write of a claim's owner, it needs the claim's
 * token. So if another process has taken over the event, the whole transaction writes nothing:
 *
 *     A: claims (token t1) ── frozen ───────────────────── items + done if t1 ──▶ refused as a whole
 *     B:                  lease ends ── claims (token t2) ── items + done if t2 ──▶ written
 */
export function completionAction(tableName: string, claim: Claim, written: Written, times: Times): InternalWrite {
  return action(tableName, rowKey(claim), toCommitted(claim, written, times), claim)
}

/**
 * Builds the ledger's transaction actions for a `ctx.commit` with a `next` cursor. One action stores the cursor in the
 * ledger row, if the caller still owns the claim. If the commit includes events, a second action lists them in a
 * separate item.
 */
export function pageActions(
  tableName: string,
  claim: Claim,
  page: NextPage,
  written: Written | undefined,
  times: Times,
): readonly InternalWrite[] {
  const row = action(tableName, rowKey(claim), toNextPage(claim, page, written?.lastDeliverAt, times), claim)
  if (written === undefined) return [row]
  const { now, keepSeconds } = times
  const expires = seconds(Math.max(now, written.lastDeliverAt ?? 0)) + keepSeconds
  const names = { wrote: JSON.stringify(written.events), changed: now, expires }
  // Key the item by `runs`, which grows with every claim. Each page thus gets its own item, even in a replay.
  return [row, action(tableName, pageKey(claim, formatSequence(claim.runs)), names)]
}

function action(tableName: string, key: ItemKey, changes: Item, owner?: Claim): InternalWrite {
  const remove = Object.keys(changes).filter((name) => changes[name] === undefined)
  // The cast is safe although `paged` is a nested map, because maps are marshalled for both kinds of DynamoDB client.
  const set = Object.fromEntries(Object.entries(changes).filter(([, value]) => value !== undefined)) as InternalItem
  const expect = owner === undefined ? {} : { token: owner.token, status: owner.status }
  const update = asUpdate<InternalItem[string]>(tableName, key, { set, remove, expect })
  return { Update: { ...update, ...RETURN_STORED } }
}
