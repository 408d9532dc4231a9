import { shellQuote } from '../../base/words.ts'
import { formatTime } from '../../ops/format.ts'
import type { ListedReplay } from '../../ops/replay/dynamo-replay-record.ts'
import type { DiscardedEvent } from '../../ops/replay/find-missing.ts'
import type { ReplayOptions } from '../../ops/replay/replay.ts'
import type { ReplayObserver } from '../../ops/replay/send-all.ts'
import { readRelatedReplays } from '../../ops/replay/unfinished.ts'
import {
  expiredEventsText,
  HORIZON_SLACK_MS,
  readHorizon,
  type TtlHorizon,
} from '../../ops/replay/warnings/dynamo-horizon.ts'
import type { CheckedSystem } from '../../ops/system.ts'
import { formerNamesSince, type RivalPair } from '../../ops/wiring/renames.ts'
import type { WiredConsumer } from '../../ops/wiring/wiring.ts'
import type { Io } from '../io.ts'
import { type Block, printToStderr } from '../report.ts'
import { describeReplayGaps, emptyPeriodNotice } from './render-gaps.ts'
import { MISSING_LEAVES_OUT } from './replay-report.ts'
import { IDS_IN_COMMAND } from './send-discarded.ts'

type ReplayNotices = {
  readonly observer: ReplayObserver
  /** The notices of a dry run, for its final report. */
  readonly unsaid: readonly Block[]
  /** In a dry run, whether it continues an unfinished replay. The report ends with this, because it changes what `--yes` does. */
  readonly continuation: readonly Block[]
  readonly isPeriodEmpty: boolean
  readonly hasMissing: () => boolean
  /** With `--missing`: the first events that were left out as discarded. */
  readonly discarded: readonly DiscardedEvent[]
  /** After a replay without a period: since when it has sent the events, if older ones have expired. */
  readonly coverage: readonly Block[]
}

/**
 * Collects the notices about what a replay leaves out. With `--yes`, each is printed as soon as it is known, so that the
 * operator can still press Ctrl-C. If a read for a notice fails, the replay continues without that notice.
 */
export function watchReplay(io: Io, system: CheckedSystem, request: ReplayOptions, scan: boolean): ReplayNotices {
  const { dryRun, events, group, missing, withEvents } = request
  const isEstimate = dryRun && !scan && group === undefined
  const emptyPeriod = emptyPeriodNotice(request, system.clock.now())
  const unsaid: Block[] = []
  const continuation: Block[] = []
  const coverage: Block[] = []
  const discarded: DiscardedEvent[] = []
  const seen = { finished: false, missing: false, gaps: false }

  const say = (notice: Block, section = unsaid): void => {
    if (dryRun) section.push(notice)
    else printToStderr(io, notice)
  }

  const onStart = async (consumer: WiredConsumer): Promise<void> => {
    if (emptyPeriod) return say(emptyPeriod)

    // `--missing` keeps the events that a former name has handled.
    if (!missing) say(findFormerNames(consumer, request).map((rename) => renameNotice(rename, request)))
    if (events !== undefined) return

    say(await readContinuationNotice(system, request), continuation)
    // Once `--missing` or a dry run with --from reads events, its report has the horizon under "Not checked".
    const isInReport = !isEstimate && (missing || (dryRun && request.from !== undefined))
    const horizon = isInReport ? undefined : await readHiddenHorizon(system, consumer, request)
    if (horizon === undefined) return

    say(`! This replay can miss ${expiredEventsText(horizon)}.`)
    if (!dryRun && (request.from ?? request.to) === undefined)
      coverage.push(`It covers only the events since ${formatTime(horizon.at)}. Older events have expired.`)
  }

  const onChosen: ReplayObserver['onChosen'] = (handlers) => {
    const isFinished = handlers.some(({ hasFinished }) => hasFinished)
    if (isFinished && !seen.finished && missing && !withEvents) say(MISSING_LEAVES_OUT)

    seen.finished ||= isFinished
    seen.missing ||= handlers.some(({ isMissing }) => isMissing)
  }

  const onGaps: ReplayObserver['onGaps'] = (gaps) => {
    if (!seen.gaps && !emptyPeriod) say(describeReplayGaps(gaps, request))
    seen.gaps = true
  }

  const onDiscarded = (event: DiscardedEvent): void => {
    if (discarded.length <= IDS_IN_COMMAND) discarded.push(event)
  }

  return {
    observer: { onStart, onChosen, onGaps, onDiscarded },
    unsaid,
    continuation,
    isPeriodEmpty: emptyPeriod !== undefined,
    hasMissing: () => seen.missing,
    discarded,
    coverage,
  }
}

/** The ledger no longer has the events from before its retention, so an older rename makes no difference. */
function findFormerNames(consumer: WiredConsumer, { handlers = [], from = 0 }: ReplayOptions): readonly RivalPair[] {
  const keepMs = (consumer.lastRun?.keepSeconds ?? 0) * 1000
  const since = Math.max(from, consumer.ledger.clock.now() - keepMs)
  return [...new Set(handlers)].flatMap((name) => formerNamesSince(consumer, name, since))
}

function renameNotice({ name, other: former }: RivalPair, { events }: ReplayOptions): string {
  const cure = events === undefined ? 'set --from to the end of that deployment' : 'take them off the list'
  return `! ${name} may be the new name of ${former}. Events that ${former} has handled count as new, so a replay repeats their calls with new idempotency keys, and writes their follow-up events again. If that does harm, ${cure}.`
}

/** Says whether this replay continues an unfinished one. */
async function readContinuationNotice(system: CheckedSystem, request: ReplayOptions): Promise<Block> {
  const { continued, other } = (await readRelatedReplays(system, request).catch(() => undefined)) ?? {}
  if (continued !== undefined)
    return `! This continues ${nameOf(continued)}. A dry run counts all events, but --yes sends only the rest, even with --again. To start over and run all of them again, ${howToStartOver(request)}.`

  // The other replay may have been stopped because it was too wide, so do not advise finishing it.
  const repeats = request.missing ? '' : ' Events that both select can run twice.'
  return other && `! This does not continue ${nameOf(other)}, which has other options or times.${repeats}`
}

function nameOf({ by, round }: ListedReplay): string {
  return `the unfinished replay that ${shellQuote(by)} began at ${formatTime(round)}`
}

/** Any other period makes it a new replay. */
function howToStartOver({ from = 0 }: ReplayOptions): string {
  if (from < 1000) return 'use a --from before the oldest event, such as --from 2000-01-01'
  return `begin one second earlier, with --from ${new Date(from - 1000).toJSON()}`
}

/** Returns the horizon if the period begins before the oldest events that the outbox table keeps. */
async function readHiddenHorizon(
  system: CheckedSystem,
  consumer: WiredConsumer,
  { from = 0 }: ReplayOptions,
): Promise<TtlHorizon | undefined> {
  const horizon = await readHorizon(system, consumer, { from: from + HORIZON_SLACK_MS }).catch(() => undefined)
  return horizon?.hidesEvents ? horizon : undefined
}
