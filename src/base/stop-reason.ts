/* The reason of a dead letter whose handler has not run, because its rivals have had the event. */

/** STORED FORMAT: `finisherInReason` reads this text in reasons that can be older than every ledger row of their event. */
const HAS_FINISHED = ' has finished this event'

/** STORED FORMAT: `saysBegun` reads this text. */
const BEGAN = ' began this event, and this handler may be the same work under another name'

const FINISHER = new RegExp(`^(?:\\S+: )?(\\S+/\\S+)(?: with others)?${HAS_FINISHED}`)

/** `begun` are the names that have begun the event, and `finished` those of them that have also finished it. */
export function stopReason(begun: readonly string[], finished: readonly string[]): string {
  const [finisher] = finished
  if (finisher === undefined)
    return `${namesText(begun)}${BEGAN}. A redrive runs it from its first page, with a new idempotency key. If the work has taken effect, discard it instead`

  const unfinished = begun.filter((name) => !finished.includes(name))
  const rest = unfinished.length === 0 ? '' : `, and ${namesText(unfinished)} only began it`
  return `${finisher}${finished.length > 1 ? ' with others' : ''}${HAS_FINISHED}${rest}. If this handler does the finished work under another name, discard it. Otherwise redrive it with --force`
}

/** Returns the name that a {@link stopReason} gives as finished. A worker puts the dead handler before that reason. */
export function finisherInReason(reason: string): string | undefined {
  return FINISHER.exec(reason)?.[1]
}

/** Whether this is the {@link stopReason} of an event that other names have begun, and none has finished. */
export function saysBegun(reason: string): boolean {
  return reason.includes(BEGAN)
}

function namesText(names: readonly string[]): string {
  return names.length > 2 ? `${names[0]} and others` : names.join(' and ')
}
