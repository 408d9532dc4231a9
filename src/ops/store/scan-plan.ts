import { paceOf, type TableLoad } from '../../deployment/verifier-pace.ts'

/*
 * How fast may a scan read? Producers read the table too, and their writes fail if those reads are throttled. The first
 * rule that applies decides.
 *
 *   1. The table is small, or cannot be described.      one segment, and one request at a time
 *   2. It has provisioned capacity, or a maximum.       one request at a time. With a filter, at the verifier's pace
 *   3. Otherwise.                                       eight segments at a time, and half of its warm throughput
 *
 * Rule 2 limits a filtered scan because the caller has almost nothing to do between its pages, so nothing else slows it.
 * That pace is a quarter of the capacity, which auto scaling leaves free at its usual target of 70 %.
 */

/** What `DescribeTable` says. The size can be six hours old. */
export type TableFacts = TableLoad & {
  /** The warm throughput, in read units a second. */
  readonly warmUnits?: number | undefined
  /** In epoch milliseconds. */
  readonly created?: number | undefined
}

type ScanPlan = {
  readonly segments: number
  /** How many of them may be read at once. */
  readonly openSegments: number
  /** The most read units a second. Undefined: no limit. */
  readonly unitsASecond?: number | undefined
}

const PAGE_BYTES = 1024 ** 2
/** The read units of a full page, if it is eventually consistent. */
export const UNITS_OF_PAGE = 128
export const SMALL_TABLE_PAGES = 16
/** DynamoDB allows a million. */
const MAX_SEGMENTS = 2 ** 19
const OPEN_SEGMENTS = 8
/** The least size of a segment, in pages. Its rows wait in memory, and a filter leaves fewer of them. */
const SEGMENT_PAGES = { filtered: 8, unfiltered: 2 }
/** Read units a second: the warm throughput of a new table, and the default quota of any table. */
const UNITS = { warm: 12_000, quota: 40_000 }
/** An assumption, which only estimates use. */
const PAGE_SECONDS = 0.06

/** Whether a table is so small that its scan costs about 2,000 read units at most, and takes a second or two. */
export function isSmallTable({ bytes }: { readonly bytes: number }): boolean {
  return bytes <= SMALL_TABLE_PAGES * PAGE_BYTES
}

export function planScan(facts: TableFacts | undefined, { isFiltered }: { readonly isFiltered: boolean }): ScanPlan {
  if (facts === undefined || isSmallTable(facts)) return { segments: 1, openSegments: 1 }

  const { bytes, readCapacity, warmUnits = UNITS.warm } = facts
  const segmentBytes = SEGMENT_PAGES[isFiltered ? 'filtered' : 'unfiltered'] * PAGE_BYTES
  const segments = Math.min(2 ** Math.floor(Math.log2(bytes / segmentBytes)), MAX_SEGMENTS)
  if (readCapacity === undefined)
    return { segments, openSegments: OPEN_SEGMENTS, unitsASecond: Math.min(warmUnits, UNITS.quota) / 2 }

  // Auto scaling shrinks the capacity of a quiet table to a few units, and a quarter of those would take days.
  const share = Math.max(paceOf('outbox', facts) ?? 0, UNITS_OF_PAGE)
  return { segments, openSegments: 1, unitsASecond: isFiltered ? share : undefined }
}

/** Estimates how long a scan takes, without the caller's work on its rows. */
export function scanSeconds(facts: TableFacts, filter: { readonly isFiltered: boolean }): number {
  const { openSegments, unitsASecond = Number.POSITIVE_INFINITY } = planScan(facts, filter)
  const { bytes, readCapacity = Number.POSITIVE_INFINITY } = facts
  const secondsOfPage = Math.max(PAGE_SECONDS / openSegments, UNITS_OF_PAGE / Math.min(unitsASecond, readCapacity))
  return (bytes / PAGE_BYTES) * secondsOfPage
}
