import { readFile } from 'node:fs/promises'
import { DynamoDBDocumentClient, paginateScan } from '@aws-sdk/lib-dynamodb'
import { decodeBody } from '../../../../src/index.ts'
import { type LedgerRow, parseStoredRow, WITHDRAWN } from '../../../../src/ledger/format/ledger-row.ts'
import { type RowState, rowState, unpackBody } from '../../../../src/table/row.ts'
import type { LocalAws } from '../../../../src/testing/index.ts'
import { EFFECTS_TABLE, type EventData, isRenamed, SECRET } from '../plan.ts'

/** What the processes write to a file, because AWS does not store it. */
export type JournalLine =
  /** A handler failed by itself. */
  | { readonly kind: 'failure'; readonly id: string; readonly handler: string; readonly isPermanent: boolean }
  /** A run has reached its time limit while another handler blocked the event loop. */
  | { readonly kind: 'blocked'; readonly id: string; readonly handler: string }
  /** The ledger did not accept the result of a retry in isolation. `token` identifies the claim. */
  | { readonly kind: 'unstored'; readonly id: string; readonly handler: string; readonly token: string }
  /** A consumer is about to give an event up, because the receives of a message have run out. */
  | { readonly kind: 'worn out'; readonly id: string; readonly handler: string }
  /** A handler has skipped an event, or made it a dead letter, because its other name had begun it. */
  | { readonly kind: 'rival'; readonly id: string; readonly handler: string }
  /** A handler did something outside of AWS. An event of a group also has its place. */
  | {
      readonly kind: 'effect'
      readonly id: string
      readonly handler: string
      readonly group: string | undefined
      readonly sequence: number | undefined
    }
  /** What a writer was told: `committed`, `duplicate`, or the code of an error. */
  | { readonly kind: 'outcome'; readonly tx: string; readonly outcome: string }
  /** The operator has seen a dead letter. If it names no handlers, SQS itself has moved it. */
  | {
      readonly kind: 'letter'
      readonly id: string
      readonly handlers: readonly string[]
      readonly attempts: number | undefined
      readonly queue: string
    }
  /** An operator is about to discard or forget this event. */
  | { readonly kind: 'giving up'; readonly act: 'discard' | 'forget'; readonly id: string; readonly body: string }
  /** An operator is about to stop this event and its effects. */
  | { readonly kind: 'stopping'; readonly id: string }
  /** A writer is about to store an event that waits. If it is canceled, its row loses the body. */
  | { readonly kind: 'timer'; readonly id: string; readonly body: string }
  /** What an operator was told. */
  | { readonly kind: 'discarded'; readonly id: string; readonly handler: string }
  | { readonly kind: 'forgotten'; readonly id: string }
  | { readonly kind: 'stopped'; readonly id: string }
  | { readonly kind: 'paused' }
  /** An invocation of the relay that had only retries has sent an event. */
  | { readonly kind: 'retried' }
  /** An event was put behind a dead letter of its group. */
  | { readonly kind: 'parked'; readonly id: string }
  /** An invocation is about to claim the event at the head of a hold. Its batch need not have that event. */
  | { readonly kind: 'head'; readonly id: string; readonly invocation: string }
  /** A consumer died, or was frozen until its time was over, while it had messages of these events. */
  | { readonly kind: 'death'; readonly ids: readonly string[]; readonly invocation: string }

export type StoredRow = {
  readonly id: string
  /** `pk sk` */
  readonly place: string
  readonly type: string
  readonly source: string
  readonly key?: string | undefined
  readonly group?: string | undefined
  readonly sequence?: number | undefined
  readonly timer?: string | undefined
  /** Whether the pointer of a timer names it. */
  readonly isCurrent?: boolean
  readonly due?: number | undefined
  readonly data: EventData
  readonly created: number
  readonly state: RowState
  readonly redrives: number
  readonly failure?: string | undefined
  /** Epoch seconds. */
  readonly expires?: number | undefined
}

export type StoredEntry = Pick<LedgerRow, 'id' | 'status' | 'attempts' | 'round'> & { readonly handler: string }

/** What a handler committed. `late`: after an event of its group with a higher number. */
export type StoredEffect = {
  readonly id: string
  readonly handler: string
  readonly times: number
  readonly late: boolean
}

/** The record that a transaction wrote of itself. `events`: how many have its name. */
export type StoredTransaction = {
  readonly tx: string
  readonly events: number
  readonly shared?: { readonly key: string; readonly variant: number; readonly mode: 'cancel' | 'commit' } | undefined
}

/** Everything that is stored at the end. */
export type Observations = {
  readonly rows: readonly StoredRow[]
  readonly entries: readonly StoredEntry[]
  readonly effects: readonly StoredEffect[]
  /** The pages that came before effects. */
  readonly pages: readonly Omit<StoredEffect, 'late'>[]
  readonly transactions: readonly StoredTransaction[]
  readonly aggregates: readonly { readonly name: string; readonly version: number }[]
  readonly journal: readonly JournalLine[]
  /** Where data of an event is stored. */
  readonly data: readonly { readonly id: string; readonly place: 'row' | 'letter' | 'error' }[]
  /** Messages left, by queue. */
  readonly left: Readonly<Record<string, number>>
}

export async function readJournal(path: string): Promise<readonly JournalLine[]> {
  // The last line may still be written.
  return (await readFile(path, 'utf8'))
    .split('\n')
    .slice(0, -1)
    .map((line) => JSON.parse(line))
}

export async function readObservations(
  aws: LocalAws,
  journal: string,
  left: Observations['left'],
): Promise<Observations> {
  const client = DynamoDBDocumentClient.from(aws.dynamo)
  const scan = async (TableName: string): Promise<Record<string, unknown>[]> => {
    const items: Record<string, unknown>[] = []
    for await (const { Items = [] } of paginateScan({ client }, { TableName, ConsistentRead: true }))
      items.push(...Items)
    return items
  }
  const lines = await readJournal(journal)
  const bodies = new Map(lines.flatMap((line) => ('body' in line ? [[line.id, line.body] as const] : [])))
  const items = await scan(aws.outboxTable)
  const current = new Set(items.map(({ eventId }) => eventId))
  const rows = items.flatMap((item): StoredRow[] => {
    const { body = (item['forgotten'] ?? item['canceled']) && bodies.get(String(item['id'])) } = item
    const decoded = decodeBody(body instanceof Uint8Array ? (unpackBody(body) ?? '') : String(body))
    // The row of the heartbeat has no event, and neither has the row of a key.
    if (!decoded.ok) return []
    const { created, redrives = 0, failure, expires, due, shard } = item as StoredRow & { readonly shard?: string }
    const place = `${item['pk']} ${item['sk']}`
    return [
      {
        ...decoded.event,
        data: decoded.event.data as EventData,
        place,
        created,
        redrives,
        failure,
        expires,
        due,
        state: rowState(shard, item['canceled']),
        isCurrent: current.has(decoded.event.id),
      },
    ]
  })
  const ledger = await scan(aws.ledgerTable)
  const data = [
    ...items.map((item) => ({ item, id: String(item['id']) })),
    ...ledger.map((item) => ({ item, id: String(item['pk']) })),
  ].flatMap(({ item, id }): Observations['data'] => {
    if (item['body'] !== undefined) return [{ id, place: 'row' }]
    if (item['data'] !== undefined) return [{ id, place: 'letter' }]
    return JSON.stringify(item).includes(SECRET) ? [{ id, place: 'error' }] : []
  })
  const entries = ledger
    .filter(({ sk }) => !String(sk).startsWith('! '))
    // A name that has waited for its rival may never claim the event again.
    .filter(({ sk, token }) => !(token === WITHDRAWN && isRenamed(String(sk))))
    .map((item): StoredEntry => {
      const entry = parseStoredRow(item)
      if (entry === undefined) throw new Error('the ledger holds a row that cannot be read')
      return { ...entry, handler: entry.name }
    })
  const own = (await scan(EFFECTS_TABLE)).map((item) => {
    const [kind, name = '', id = ''] = String(item['pk']).split('#')
    return { ...item, kind, name, id, handler: name, tx: String(item['pk']).slice('TX#'.length) }
  })
  const ownOf = <Kind>(wanted: string): Kind[] => own.filter(({ kind }) => kind === wanted) as Kind[]
  return {
    rows,
    entries,
    effects: ownOf('E'),
    pages: ownOf('P'),
    transactions: ownOf('TX'),
    aggregates: ownOf('A'),
    journal: lines,
    data,
    left,
  }
}
