import { HANDLER_NAME_PATTERN } from '../../base/handler-names.ts'
import { omitUndefined } from '../../base/members.ts'
import { checkOptions, invalidSetting } from '../../base/options.ts'
import type { LedgerTable } from '../../ledger/format/items.ts'
import { endPause, listPauses, type Pause, setPause } from '../../ledger/pauses/dynamo-pauses.ts'
import { checkBooleans } from '../check-booleans.ts'
import { auditFields } from '../row-summary.ts'
import { openEntries } from '../store/open-lists.ts'
import { requireReads } from '../store/required-reads.ts'
import { readQueueDepth, readQueueTimes } from '../store/sqs-queues.ts'
import { type CheckedSystem, checkSystem, ledgers, type OutboxSystem } from '../system.ts'
import { ifAllowed, type Unchecked, undefinedIfEmpty } from '../unchecked.ts'
import { consumerOf } from '../wiring/consumer-of.ts'
import { withHeirs } from '../wiring/heirs.ts'
import { findPauseLedgers, type KnownNames } from './find-pause-ledgers.ts'
import { warnBeforePause } from './in-flight.ts'

/** A pause that is in force. */
export type PauseState = Pause & {
  readonly ledgerTable: string
  /**
   * When the oldest message that is waiting for this pause reaches the queue's retention period, in epoch milliseconds.
   * If the system has no `readOldestMessage` function, the message's age is estimated from the start of the pause or
   * the oldest retrying event. An older message can then expire sooner. Absent for workers, which have no queue.
   */
  readonly deadline?: number
}

export type ResumeOptions = {
  /** `consumer/handler`, or `consumer` for all its handlers. The consumer's name is the one in `createConsumer`. */
  readonly name: string
  /** Reports what would be done, and changes nothing. Default: false. */
  readonly dryRun?: boolean
}

export type PauseOptions = ResumeOptions & {
  /** The operator's name, which is recorded. 1–64 printable ASCII characters. */
  readonly by: string
  /** The reason for the pause, which is recorded. 1–128 bytes. */
  readonly reason?: string
  /** When the pause ends automatically, in epoch milliseconds. Default: it lasts until `resume`. */
  readonly until?: number
}

const RESUME = { name: true, dryRun: true } satisfies Record<keyof ResumeOptions, true>
const PAUSE = { ...RESUME, by: true, reason: true, until: true } satisfies Record<keyof PauseOptions, true>

export type PauseReport = KnownNames & {
  /** One entry for each ledger in which the pause is stored. */
  readonly pauses: readonly PauseState[]
}

/**
 * Pauses a handler or a consumer. It normally stops starting new events within 10 seconds. They wait in their queue,
 * in order, and use up no attempts. The pause is stored in the ledger, so it survives deployments. Paused messages
 * count toward the SQS limit of 120,000 in-flight messages, at which the queue stops delivering. `warnings` tells you
 * if the queue already has half that many.
 *
 * Throws `INVALID_SETTING` for invalid options, or if the consumer's `handlers` are listed in your configuration and
 * the name matches none of them. Throws AWS SDK errors unchanged.
 *
 * @example
 * import { type OutboxSystem, pause } from 'dynamodb-outbox/ops'
 *
 * declare const system: OutboxSystem
 * await pause(system, { name: 'billing/charge-card', by: 'on-call' })
 */
export async function pause(system: OutboxSystem, given: PauseOptions): Promise<PauseReport> {
  const options = checkOptions('pause', given, PAUSE)
  checkBooleans(options, ['dryRun'])
  const checked = checkTarget('pause', system, options)
  const { name, until, dryRun } = options
  const { at, by, reason } = auditFields({ ...options, at: checked.clock.now() })
  if (until !== undefined && !(Number.isSafeInteger(until) && until > at && until <= LATEST))
    throw invalidSetting('until', 'must be a time in the future, as a whole number of milliseconds since 1970')

  const { fitting, ...found } = await findPauseLedgers(checked, name)
  const pauses: PauseState[] = []
  const writes: (() => Promise<unknown>)[] = []
  const warnings = [...(found.warnings ?? [])]
  for (const ledger of fitting) {
    const consumer = consumerOf(checked, { ledger, name })
    const filling = consumer && warnBeforePause(consumer.name, await readQueueDepth(checked.sqs, consumer.queueUrl))
    if (filling !== undefined) warnings.push(filling)

    // If the name is already paused, keep the original start time, because events have been waiting since then.
    const since = (await listPauses(ledger)).find((one) => one.name === name)?.operator?.since ?? at
    const operator = { by, since, ...omitUndefined({ reason, until }) }
    pauses.push(await withDeadline(checked, ledger, { name, operator }))
    writes.push(() => setPause(ledger, name, operator))
  }

  // Write only after all reads, so that a denied read does not leave the name paused in some ledgers only.
  if (!dryRun) for (const write of writes) await write()

  return { pauses, ...found, ...omitUndefined({ warnings: undefinedIfEmpty(warnings) }) }
}

const LATEST = Date.UTC(9999, 0)

export type ResumeReport = {
  /** The pauses that were ended. */
  readonly ended: readonly PauseState[]
  /** All pauses that are still in force. */
  readonly pauses: readonly PauseState[]
}

/**
 * Ends the pause with this name, whether an operator or the handler set it. Resuming a consumer does not end the pauses
 * of its individual handlers, or the other way around. Throws `INVALID_SETTING`, and AWS SDK errors unchanged.
 */
export async function resume(system: OutboxSystem, options: ResumeOptions): Promise<ResumeReport> {
  checkOptions('resume', options, RESUME)
  checkBooleans(options, ['dryRun'])
  const checked = checkTarget('resume', system, options)

  const all = (await Promise.all(ledgers(checked).map((ledger) => pausesIn(checked, ledger)))).flat()
  const { ended = [], pauses = [] } = Object.groupBy(all, ({ name }) => (name === options.name ? 'ended' : 'pauses'))

  for (const ledger of options.dryRun ? [] : ledgers(checked))
    if (ended.some(({ ledgerTable }) => ledgerTable === ledger.tableName)) await endPause(ledger, options.name)
  return { ended, pauses }
}

export async function readPauses(system: CheckedSystem, unchecked: Unchecked): Promise<readonly PauseState[]> {
  const read = async (ledger: LedgerTable): Promise<readonly PauseState[]> =>
    (await ifAllowed(
      pausesIn(system, ledger),
      `pauses in table ${ledger.tableName}: that needs dynamodb:Query`,
      unchecked,
    )) ?? []
  return (await Promise.all(ledgers(system).map(read))).flat()
}

async function pausesIn(system: CheckedSystem, ledger: LedgerTable): Promise<readonly PauseState[]> {
  const pauses = await withHeirs(ledger, await listPauses(ledger))
  return Promise.all(pauses.map((one) => withDeadline(system, ledger, one)))
}

function checkTarget(owner: string, system: OutboxSystem, { name }: ResumeOptions): CheckedSystem {
  const checked = requireReads(checkSystem(owner, system))
  if (typeof name !== 'string' || !HANDLER_NAME_PATTERN.test(name.includes('/') ? name : `${name}/all`))
    throw invalidSetting('name', 'must be "consumer/handler", or "consumer" for all its handlers')
  if (ledgers(checked).length === 0)
    throw invalidSetting(owner, 'needs a ledger: name a consumer, or the ledger table of your workers (--ledger-table)')
  return checked
}

async function withDeadline(system: CheckedSystem, ledger: LedgerTable, pause: Pause): Promise<PauseState> {
  const state = { ...pause, ledgerTable: ledger.tableName }
  const { queueUrl } = consumerOf(system, { ledger, name: pause.name }) ?? {}
  const times = queueUrl === undefined ? undefined : await readQueueTimes(system.sqs, queueUrl)
  if (queueUrl === undefined || times === undefined) return state

  const now = system.clock.now()
  const age = await system.readOldestMessage?.(queueUrl).catch(() => undefined)
  let oldest = Math.min(now - (age ?? 0), pause.operator?.since ?? now)
  for await (const { since, parts } of openEntries(ledger, { list: 'retrying', handler: pause.name }, new Set()))
    if (parts === 0) oldest = Math.min(oldest, since)
  return { ...state, deadline: oldest + times.retentionMs }
}
