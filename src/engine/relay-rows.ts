import { errorName, failureReason } from '../base/errors.ts'
import { expectedOf } from '../table/guard.ts'
import type { PendingRow, RowReading } from '../table/read-row.ts'
import { DUE_HORIZON_MS, deadShard, keyText, type RowKey } from '../table/row.ts'
import type { DestinationProgress } from '../table/transitions.ts'
import type { DeliveryResult, Destination, Run } from './run.ts'

/**
 * Rows that were read longer ago than this are not sent, in ms. They may have been sent meanwhile, and the queue might
 * no longer recognize the duplicate.
 */
export const READ_AGE_MS = 60_000

/** A row with a key. `ahead`: destinations that need neither this row nor an earlier one, although it is pending. */
export type KeyedReading = Exclude<RowReading, { kind: 'unreadable' }> & { readonly ahead?: ReadonlySet<string> }

/** Rows that are sent in order during one run: the rows of a group, or a single unordered row. */
export type Lane = {
  /** An earlier row is still pending, so no later row may be marked or become dead. */
  blocked: boolean
  /** Destinations that did not accept a row. They get no later row of this lane. */
  readonly heldBack: Set<string>
  /** Rows that are relayed or dead, as `keyText`. */
  readonly settled: Set<string>
  /** Rows that were given to the marker. A later row may only become dead after they are marked. */
  marked: RowKey[]
}

export function openLane(settled = new Set<string>()): Lane {
  return { blocked: false, heldBack: new Set(), settled, marked: [] }
}

/**
 * How long a row without a route waits for a new deployment, in ms. The time starts when the sweeper may first send the
 * row.
 */
const ROUTE_WAIT_MS = 3_600_000

/** A row that is not settled. Without `destinations` it cannot be sent yet. With a `flaw` it can never be sent. */
type OpenRow = {
  readonly reading: KeyedReading
  readonly row?: PendingRow
  readonly destinations?: readonly string[]
  readonly flaw?: string
  readonly answers: Map<string, DeliveryResult>
}

/**
 * Sends rows in order, and then marks them as relayed or dead. The destinations work at the same time. Each gets one
 * row after the other. `readAt` is when the rows were read, in ms.
 *
 * Returns false if the lane can do nothing more in this run: no destination is left, the time is up, or a row is in the
 * way. Such a row has no route, has a newer format, belongs to another Region, or could not be marked as dead.
 */
export async function relayRows(
  run: Run,
  lane: Lane,
  { readings, readAt }: { readonly readings: readonly RowReading[]; readonly readAt: number },
): Promise<boolean> {
  let open = readings.flatMap((reading) => openRow(run, lane, reading))
  const notAfter = readAt + READ_AGE_MS
  while (open.length > 0 && !lane.blocked) {
    await sendToAll(
      run,
      lane,
      upTo(open, ({ destinations }) => destinations === undefined),
      notAfter,
    )
    const done = await settleInOrder(run, lane, open)
    if (done === undefined) return false
    open = open.slice(done)
  }
  if (open.length > 0 && !(await sendAhead(run, lane, open, notAfter))) return false
  return !run.over() && (run.destinations.size === 0 || reachable(run, lane).length > 0)
}

/** The destinations that can get the next row of a lane. */
export function reachable(run: Run, { heldBack }: Lane): readonly string[] {
  return [...run.destinations.keys()].filter((name) => !heldBack.has(name))
}

function upTo(rows: readonly OpenRow[], isInTheWay: (row: OpenRow) => boolean): readonly OpenRow[] {
  const end = rows.findIndex(isInTheWay)
  return end === -1 ? rows : rows.slice(0, end)
}

/**
 * Sends rows that must stay pending, because they or earlier ones wait for a destination. The other destinations do not
 * wait for it. They also pass rows that will become dead in their turn. Returns false if a row is in the way.
 */
async function sendAhead(run: Run, lane: Lane, open: readonly OpenRow[], notAfter: number): Promise<boolean> {
  const rows = upTo(open, ({ destinations, flaw }) => destinations === undefined && flaw === undefined)
  await sendToAll(run, lane, rows, notAfter)
  for (const { row, answers } of rows) {
    for (const [name, answer] of answers) {
      if (answer.status !== 'refused') continue
      // Stored first. Otherwise the destination might get this row again after later ones, and accept it then.
      if (!(await record(run, row, { refused: { name, reason: failureReason(answer.reason) } }))) continue
      lane.heldBack.delete(name)
      await sendToAll(run, lane, rows, notAfter)
    }
  }
  await recordAccepted(run, rows, reachable(run, lane))
  return rows.length === open.length
}

async function sendToAll(run: Run, lane: Lane, rows: readonly OpenRow[], notAfter: number): Promise<void> {
  await Promise.all([...run.destinations].map(([name, { send }]) => sendInOrder(lane, name, { send, rows, notAfter })))
}

/** Returns nothing for rows that are relayed, dead, or for a worker. */
function openRow(run: Run, lane: Lane, reading: RowReading): readonly OpenRow[] {
  const answers = new Map<string, DeliveryResult>()
  switch (reading.kind) {
    case 'unreadable':
    case 'passed':
      return []
    case 'settled':
      lane.settled.add(keyText(reading.key))
      return []
    case 'pending': {
      const { row } = reading
      if (row.derivedId) run.telemetry.count('foreignRows')
      const destinations = row.forgotten ? [] : run.destinationsOf(row)
      if (destinations !== undefined) return [{ reading, row, destinations, answers }]
      run.telemetry.count('unroutedRows')
      // If `due` is far in the future, a wrong clock wrote it. So the row does not wait for it.
      const waited = run.clock.now() - (row.due ?? Number.POSITIVE_INFINITY)
      const isLate = waited > ROUTE_WAIT_MS || (row.due !== undefined && waited < -DUE_HORIZON_MS)
      return [{ reading, row, answers, ...(isLate ? { flaw: 'no route takes this source and type' } : {}) }]
    }
    case 'malformed':
      run.telemetry.count('malformedRows')
      return [{ reading, answers, flaw: `malformed: ${reading.reason}` }]
    default:
      if (reading.kind === 'newer') run.telemetry.count('newerRows')
      return [{ reading, answers }]
  }
}

/** Sends rows to one destination, one after the other. Stops at the first row that it does not accept. */
async function sendInOrder(
  { heldBack }: Lane,
  name: string,
  {
    send,
    rows,
    notAfter,
  }: Pick<Destination, 'send'> & { readonly rows: readonly OpenRow[]; readonly notAfter: number },
): Promise<void> {
  for (const { row, destinations, answers } of rows) {
    if (heldBack.has(name)) return
    if (row === undefined || !destinations?.includes(name) || storedAnswer(row, name) || answers.has(name)) continue
    const answer = await send(row, notAfter)
    answers.set(name, answer)
    if (answer.status !== 'accepted') heldBack.add(name)
  }
}

/**
 * Marks rows that every destination has accepted, up to the first one that has to wait. Stops after a row that becomes
 * dead, because the rows after it can now be sent. Returns how many rows are done. Undefined if a row could not
 * be marked as dead.
 */
async function settleInOrder(run: Run, lane: Lane, open: readonly OpenRow[]): Promise<number | undefined> {
  for (const [index, openRow] of open.entries()) {
    const { reading, row, answers } = openRow
    const fate = decideRowState(openRow)
    if (fate === 'relayed' && row !== undefined) {
      run.marker.mark(row)
      lane.marked.push(reading.key)
      lane.settled.add(keyText(reading.key))
    } else if (typeof fate === 'object' && (await deadLetterInOrder(run, lane, openRow, fate))) {
      lane.settled.add(keyText(reading.key))
      for (const name of namesWith(answers, 'refused')) lane.heldBack.delete(name)
      return index + 1
    } else {
      lane.blocked = true
      if (fate === 'pending') return index
      await recordAccepted(run, open.slice(index), [])
      return undefined
    }
  }
  return open.length
}

/**
 * Decides what happens to a row after all earlier rows are settled. It is relayed if every destination has accepted it.
 * It is dead if it can never be sent, or if some destinations refused it and all others have accepted it.
 */
function decideRowState({ row, destinations, flaw, answers }: OpenRow): 'relayed' | 'pending' | Refusal {
  if (flaw !== undefined) return { status: 'refused', reason: flaw }
  if (destinations === undefined) return 'pending'
  let refusal: Refusal | undefined
  for (const name of destinations) {
    const answer = (row && storedAnswer(row, name)) ?? answers.get(name)
    if (answer?.status === 'refused') refusal ??= answer
    else if (answer?.status !== 'accepted') return 'pending'
  }
  return refusal ?? 'relayed'
}

type Refusal = Extract<DeliveryResult, { status: 'refused' }>

/** What a destination has answered in an earlier run. */
function storedAnswer(
  { accepted, refused, failure = 'refused' }: PendingRow,
  name: string,
): DeliveryResult | undefined {
  if (accepted.has(name)) return { status: 'accepted' }
  return refused?.has(name) ? { status: 'refused', reason: failure } : undefined
}

function namesWith(answers: ReadonlyMap<string, DeliveryResult>, wanted: DeliveryResult['status']): string[] {
  return [...answers].flatMap(([name, { status }]) => (status === wanted ? [name] : []))
}

/**
 * Marks a row as dead, after all earlier rows are relayed or dead. Returns true if it is no longer pending in this
 * round. The row keeps the names of the destinations that accepted it, so that a redrive skips them. Logs an error,
 * because somebody has to look at it.
 */
async function deadLetterInOrder(
  run: Run,
  lane: Lane,
  { reading, answers }: OpenRow,
  { reason: cause, logged }: Refusal,
): Promise<boolean> {
  const row = reading.kind === 'pending' ? reading.row : reading.kind === 'malformed' ? reading : undefined
  if (row === undefined) return false
  if (lane.marked.length > 0) await run.marker.flush()
  const isMarked = !lane.marked.some(run.marker.failed)
  lane.marked = []
  if (!isMarked) return false
  const { pk, sk } = reading.key
  const guard = {
    ...expectedOf({ ...row, pk, sk }),
    hasData: reading.kind === 'pending',
  }
  const reason = failureReason(cause)
  const change = {
    shard: deadShard({ pk, sk }),
    reason,
    at: run.clock.now(),
    accepted: namesWith(answers, 'accepted'),
  }
  try {
    if ((await run.ask((store, signal) => store.deadLetter(guard, change, signal))) === 'written') {
      run.telemetry.count('deadRows')
      run.logger.error('event became a dead letter', {
        ...('id' in row ? { id: row.id } : {}),
        reason: logged ?? reason,
      })
    }
    return true
  } catch (error) {
    reportFailure(run, 'row could not be marked as dead', error)
    return false
  }
}

/**
 * Stores which destinations have accepted rows that stay pending. They do not get them again. In a group, the last row
 * also gets the destinations that are `ahead`, so that the next run can continue there.
 */
async function recordAccepted(run: Run, rows: readonly OpenRow[], ahead: readonly string[]): Promise<void> {
  const last = rows.findLast(({ row }) => row?.group !== undefined)
  const write = async (open: OpenRow): Promise<void> => {
    const accepted = namesWith(open.answers, 'accepted')
    const news = open === last ? ahead.filter((name) => !open.reading.ahead?.has(name)) : []
    if (accepted.length + news.length > 0) await record(run, open.row, { accepted, ahead: news })
  }
  await Promise.all(rows.map(write))
}

async function record(run: Run, row: PendingRow | undefined, progress: DestinationProgress): Promise<boolean> {
  if (row === undefined) return false
  const guard = { ...expectedOf(row), hasData: progress.refused !== undefined }
  try {
    return (await run.ask((store, signal) => store.addProgress(guard, progress, signal))) === 'written'
  } catch (error) {
    reportFailure(run, 'could not store which destinations accepted the event', error)
    return false
  }
}

function reportFailure(run: Run, message: string, error: unknown): void {
  run.telemetry.count('markFailed')
  run.logger.warn(message, { reason: errorName(error) })
}
