import { isText, omitUndefined } from '../../base/members.ts'
import { shellQuote } from '../../base/words.ts'
import { type FoundEvent, readEventById } from '../find/find-event.ts'
import { stateNameInListing } from '../state-names.ts'
import type { StoredEvent } from '../store/read-event.ts'
import { undefinedIfEmpty } from '../unchecked.ts'
import { actOnSelection, type RedriveOutcome } from './redrive.ts'
import { beginStop, runPass, type StopPass, type StopRequest, type StopRun } from './stop-pass.ts'
import type { StopFanOutResult } from './stop-summary.ts'

const MAX_PASSES = 5

/**
 * Stops distinct events and the follow-up events in scope in one walk, with all dead letters last. Stopping one event
 * after another would resume a held group while other events of the list are still parked in it.
 */
export async function stopEvents(named: readonly FoundEvent[], request: StopRequest): Promise<StopFanOutResult> {
  const { dryRun, signal } = request
  const run = await beginStop(named, request)

  let leftover = 0
  let last = await runPass(run, (root) => root)
  for (let passes = 1; !dryRun && run.isMatched && !signal?.aborted; passes += 1) {
    if (last.foundUnfinished || passes === 1) leftover = await discardLetters(run, last)
    if (!last.foundUnfinished || passes === MAX_PASSES || signal?.aborted) break
    last = await runPass(run, (root) => readAgain(run, root))
  }
  if (!dryRun && !signal?.aborted) await run.turns.restart()

  return summarize(run, last, leftover)
}

async function readAgain({ system }: StopRun, { id, names, row }: FoundEvent): Promise<StoredEvent> {
  const again = await readEventById(system, id, names)
  return { ...again, row: again.row ?? row }
}

/**
 * Runs the regular `discard` on the events of a pass. That discards dead letters in the ledgers and in the outbox, and
 * deletes their DLQ messages. It also resumes groups that an interrupted command left waiting behind a discarded dead
 * letter. Returns the number of DLQ messages that it could not read or delete.
 */
async function discardLetters(run: StopRun, { effectIds }: StopPass): Promise<number> {
  const { system, by, reason, handler, signal, roots, resumption } = run
  const [cause] = roots
  if (cause === undefined) return 0

  const select = { cause, ...omitUndefined({ handler }) }
  const onOutcome = (one: RedriveOutcome): void => {
    if (one.outcome === 'done')
      run.counter.add({ id: one.id, handler: one.handler, state: stateNameInListing(one), type: one.type })
  }
  const { hidden, leftover = 0 } = await actOnSelection(
    'discard',
    system,
    { by, reason, retrying: true, parked: true, select, onOutcome, ...omitUndefined({ signal }) },
    { tree: new Set([...roots, ...effectIds]), resumption },
  )
  return hidden + leftover
}

function summarize(run: StopRun, last: StopPass, leftover: number): StopFanOutResult {
  const { totals, work, followUps } = run.counter.read()
  const problems = listProblems(run, last)
  const spared = last.spared.counts()

  const summary: StopFanOutResult['summary'] = {
    stopped: problems.length === 0,
    effects: run.effects,
    ...totals,
    ...(Object.keys(spared).length > 0 && { spared }),
    ...omitUndefined({
      woken: run.resumption.woken() || undefined,
      leftover: leftover || undefined,
      withoutHandler: run.withoutHandler.size || undefined,
      problems: undefinedIfEmpty(problems),
      warnings: undefinedIfEmpty(run.unstopped.warnings(undefined)),
      unchecked: undefinedIfEmpty(run.unchecked),
    }),
    ...(run.signal?.aborted && { aborted: true }),
  }
  const handled = [...run.roots].filter((id) => run.handled.has(id))
  return { summary, work, events: run.roots.size, handled, followUps }
}

/** The reasons why a selected handler may still run one of the events. */
function listProblems(run: StopRun, last: StopPass): readonly string[] {
  const { handler = '', dryRun, signal, isMatched } = run
  const canRun = (states: object): boolean => Object.keys(states).some((state) => state !== 'dead')
  const writing = Object.entries(last.spared.counts()).filter(
    ([name, states]) => run.scope === 'related' && isMatched && run.writers.has(name) && canRun(states),
  )

  return [
    !isMatched && `No handler of these events has the name ${shellQuote(handler)}.`,
    ...writing.map(
      ([name]) =>
        `${name} was not selected, and still writes effects. Discard its events first, or wait until it ends.`,
    ),
    !dryRun && last.foundUnfinished && !signal?.aborted && writing.length === 0 && STILL_FOUND,
    run.hasHiddenHandlers && UNKNOWN_HANDLERS,
    signal?.aborted && 'It was stopped before the end. Run it again.',
  ].filter(isText)
}

const STILL_FOUND = `Each of ${MAX_PASSES} passes found something that was not finished. Run it again. If that does not help, pause the handlers, and look at the event with \`show\`.`
const UNKNOWN_HANDLERS =
  'Handlers that are not known here can still run these events. Stop them where they run, or let their consumer store its handlers and run this again.'
