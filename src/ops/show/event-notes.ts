import { omitUndefined } from '../../base/members.ts'
import { isDeclined, stateOf } from '../../ledger/format/state.ts'
import type { LedgerEntry } from '../../ledger/store/ledger-entries.ts'
import { type FunctionAddress, lastCrash, logsCommand } from '../crashes.ts'
import type { FoundEvent } from '../find/find-event.ts'
import { formatTime } from '../format.ts'
import type { CheckedSystem } from '../system.ts'
import { consumerOf } from '../wiring/consumer-of.ts'
import { leftOutNotes } from '../wiring/left-out.ts'
import type { Recipients } from '../wiring/recipients.ts'

/** A remark on one event. `shell` is a command of the AWS CLI, which follows the text. */
export type EventNote = { readonly text: string; readonly shell?: string }

/** Finds the Lambda function of the consumer with this queue. */
export type FindFunction = (queueUrl: string) => FunctionAddress

type NoteContext = {
  readonly system: CheckedSystem
  readonly recipients: Recipients
  /** The handlers that have the event, or will get it. */
  readonly listed: readonly string[]
  readonly findFunction: FindFunction
}

/** Returns what the handlers' states do not say: who does not get the event, who wrote nothing, and who crashed. */
export function eventNotes(event: FoundEvent, context: NoteContext): readonly EventNote[] {
  // `forget` removes the evidence that these notes rely on.
  const entries = event.forgotten ? [] : event.ledgerEntries
  return [
    ...leftOutNotes(event, context.recipients, context.listed).map((text) => ({ text })),
    ...entries.flatMap((entry) => aboutFollowUps(entry, context.recipients) ?? aboutCrash(entry, context) ?? []),
  ]
}

export function noteText({ text, shell }: EventNote): string {
  return shell === undefined ? text : `${text} ${shell}`
}

/**
 * Notes that a handler with `emits` has written no event. That is the only trace of a swallowed error, but it is often
 * intended, so the note is neutral. The row of a paged handler lists only the events of its last page.
 */
function aboutFollowUps({ name, row, ledger }: LedgerEntry, { all, others }: Recipients): EventNote | undefined {
  if (row === undefined || stateOf(row) !== 'handled' || isDeclined(row) || row.paged || row.wrote?.length)
    return undefined

  const manifests = [
    ...all.flatMap((one) => (one.ledgerTable === ledger.tableName ? one.manifests : [])),
    ...others.filter((one) => one.ledger.tableName === ledger.tableName),
  ]
  const version = manifests.find((one) => one.version === row.version)
  const emits = version?.handlers.find((one) => `${version.name}/${one.name}` === name)?.emits ?? []
  return emits.length === 0 ? undefined : { text: `${name} finished without a follow-up event.` }
}

function aboutCrash(entry: LedgerEntry, { system, recipients, findFunction }: NoteContext): EventNote | undefined {
  const { name, row } = entry
  const crash = row && lastCrash(row, system.clock.now())
  if (crash === undefined) return undefined

  const when = `The process of ${name} last crashed or timed out between ${formatTime(crash.from)} and ${formatTime(crash.to)}.`
  const isWorker = recipients.others.some((one) => one.queueUrl === undefined && name.startsWith(`${one.name}/`))
  const consumer = isWorker ? undefined : consumerOf(system, entry)
  const shell = consumer && logsCommand(crash, findFunction(consumer.queueUrl))
  const next =
    shell === undefined
      ? 'Its logs of that time have the cause, such as a lack of memory.'
      : 'Its logs have the cause, such as Runtime.OutOfMemory:'
  return { text: `${when} ${next}`, ...omitUndefined({ shell }) }
}
