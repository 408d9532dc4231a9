import { isDeepStrictEqual } from 'node:util'
import type { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import type { ConsumerOutline } from '../../deployment/declaration.ts'
import { runningVersionOf } from '../../handler/define/manifest.ts'
import { createLedger } from '../../ledger/dynamo-ledger.ts'
import type { LedgerTable } from '../../ledger/format/items.ts'
import { readManifests } from '../../ledger/manifests/dynamo-manifests.ts'
import { endLease, makeDue } from '../../ledger/operations/change-ledger-entry.ts'
import { readPauseEnds } from '../../ledger/pauses/dynamo-pauses.ts'
import { type HandlerState, readEvent } from '../../ledger/store/ledger-entries.ts'
import { withPages } from '../map/with-pages.ts'
import { scanLedger } from '../store/open-lists.ts'

/* What `dev` reads from its local ledgers, and writes to them. */

export { endLease, type LedgerTable, readPauseEnds }

/** Reads an event's ledger rows, one for each handler that has started it. */
export async function readHandlerStates(ledger: LedgerTable, id: string): Promise<readonly HandlerState[]> {
  return (await readEvent(ledger, id)).ledgerEntries.flatMap(({ row }) => row ?? [])
}

/** Scans a whole ledger. Each row's `wrote` has the effects of all its pages. Its `history` is left out. */
export async function scanHandlerStates(ledger: LedgerTable): Promise<readonly HandlerState[]> {
  const rows: HandlerState[] = []
  await scanLedger(ledger, (row) => rows.push({ ...row, history: [] }), { all: true })
  return Promise.all(rows.map((row) => withPages(ledger, row)))
}

/** Makes an event's next attempts due now, in one handler or in all. Returns false if no handler is waiting for one. */
export async function endRetryDelays(ledger: LedgerTable, id: string, handler?: string): Promise<boolean> {
  const { ledgerEntries } = await readEvent(ledger, id)
  const chosen = ledgerEntries.filter(({ name }) => name === (handler ?? name))
  return (await Promise.all(chosen.map((entry) => makeDue(ledger, entry)))).includes(true)
}

/**
 * Records the consumer's handlers in the ledger before its first message arrives. The CLI needs this, because `dev` has
 * no SSM parameter that lists them.
 */
export async function storeManifest(
  ledger: LedgerTable & { readonly client: DynamoDBClient },
  outline: ConsumerOutline,
  queueUrl: string,
): Promise<void> {
  const running = runningVersionOf(outline)
  const latest = (await readManifests(ledger)).find((one) => one.queueUrl === queueUrl)
  // The running consumer writes the same manifest, but adds its rate limits. Writing it again would erase those.
  const isSame = latest?.version === running.version && isDeepStrictEqual(latest.handlers, running.outline.handlers)
  if (!isSame) await createLedger(ledger).noteManifest({ ...running, queueUrl })
}
