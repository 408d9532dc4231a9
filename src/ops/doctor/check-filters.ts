import { isDeepStrictEqual } from 'node:util'
import { propertyOf } from '../../base/errors.ts'
import { isText } from '../../base/members.ts'
import { VARIABLES } from '../../deployment/settings.ts'
import { type StreamFilter, streamFilters } from '../../table/stream-filters.ts'
import type { Deployment, Finding } from './deployment.ts'

type Fault = Pick<Finding, 'wrong' | 'effect'>

const WRONG_ROWS = 'The relay is invoked for the wrong rows, or not invoked for the right ones.'
const FAULTS = {
  none: { wrong: 'has no filter', effect: WRONG_ROWS },
  other: { wrong: 'has a wrong filter: it must select new pending rows of this Region', effect: WRONG_ROWS },
  replaced: {
    wrong: 'has no filter for rows that another Region replaces',
    effect: 'If two Regions write to one group at once, an event can be lost.',
  },
  timers: {
    wrong: 'has a filter that leaves out timers',
    effect: 'Timers that are set less than a minute ahead are late.',
  },
} satisfies Record<string, Fault>

/**
 * Checks the DynamoDB Streams filters on the relay's event source mapping. The filters must match new pending outbox
 * rows of this Region. They may also match timers, other Regions' rows, and rows that another Region overwrote.
 *
 * Returns what is wrong (`fault`), if anything, and the correct filter `patterns`. The patterns keep any optional
 * matches that are already configured.
 */
export function checkFilters(
  { region, relay, outboxTable }: Deployment,
  filters: readonly string[],
): { readonly fault: Fault | undefined; readonly patterns: readonly StreamFilter[] } {
  const found = filters.map(parse)
  const added = found.map(regionsIn).find((names) => names.includes(region)) ?? []
  const takenOver = texts(parse(relay?.environment[VARIABLES.takeOverRegions]))
  const regions = [...new Set([region, ...added, ...takenOver])]

  const [pending] = streamFilters({ regions, wakeUps: false, globalTable: false })
  const [withTimers, replaced] = streamFilters({ regions, wakeUps: true, globalTable: true })
  const count = (pattern: unknown): number =>
    found.filter((one) => isDeepStrictEqual(one, parse(JSON.stringify(pattern)))).length
  const wakeUps = count(withTimers) > 0 || Boolean(relay?.environment[VARIABLES.wakeUpQueueUrl])
  const globalTable = count(replaced) > 0 || outboxTable?.hasReplicas === true
  const inserts = count(pending) + count(withTimers)

  const faultOf = (): Fault | undefined => {
    if (found.length === 0) return FAULTS.none
    if (inserts === 0 || inserts + count(replaced) < found.length) return FAULTS.other
    if (globalTable && count(replaced) === 0) return FAULTS.replaced
    return wakeUps && count(withTimers) === 0 ? FAULTS.timers : undefined
  }

  return { fault: faultOf(), patterns: streamFilters({ regions, wakeUps, globalTable }) }
}

/**
 * Parses JSON and sorts all arrays, so that filters compare as equal regardless of order. Returns undefined for invalid
 * JSON.
 */
function parse(text = ''): unknown {
  const byText = (a: unknown, b: unknown): number => JSON.stringify(a).localeCompare(JSON.stringify(b))
  try {
    return JSON.parse(text, (_, value) => (Array.isArray(value) ? value.toSorted(byText) : value))
  } catch {
    return undefined
  }
}

function regionsIn(pattern: unknown): readonly string[] {
  return texts(['dynamodb', 'NewImage', 'region', 'S'].reduce<unknown>((part, name) => propertyOf(part, name), pattern))
}

function texts(list: unknown): readonly string[] {
  return Array.isArray(list) ? list.filter(isText) : []
}
