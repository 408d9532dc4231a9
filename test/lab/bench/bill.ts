/**
 * List prices of us-east-1 in late 2026, in dollars, without free tiers. Prices of requests and units are for a
 * million.
 */
export const PRICES = {
  /** DynamoDB on demand, Standard. */
  writeUnits: 0.625,
  readUnits: 0.125,
  storedGbMonth: 0.25,
  /** Point-in-time recovery, which the constructs turn on. */
  recoveryGbMonth: 0.2,
  /** SQS FIFO: requests of up to 64 KB. */
  sqsRequests: 0.5,
  standardSqsRequests: 0.4,
  scheduled: 1,
  /** Lambda on arm64. */
  invocations: 0.2,
  gbSecond: 0.0000133334,
  /** CloudWatch: a custom metric for a month, a GB of logs. */
  metricMonth: 0.3,
  logsGb: 0.5,
  alarmMonth: 0.1,
  dashboardMonth: 3,
} as const

/** What one event costs in units and requests. */
export type PerEvent = {
  readonly writeUnits: number
  readonly readUnits: number
  readonly sqsRequests: number
  /** Less than 1, because a function gets batches. */
  readonly invocations: number
  /** Bytes of its rows × months that they stay. */
  readonly byteMonths: number
}

/** The assumed time of each invocation: a few calls to AWS. */
const INVOCATION_SECONDS = 0.1
const INVOCATION_GB = 0.5
export const MONTH_DAYS = 30
/** How many bytes DynamoDB adds to the size of each item. */
export const ITEM_OVERHEAD = 100

/** Lambda receives and deletes each batch of ten messages. */
export const MAPPING_REQUESTS = 0.2
const CONSUMER_INVOCATIONS = 0.1
/** Includes the invocations of the relay, with a hundred records each. */
const INVOCATIONS = 0.01 + CONSUMER_INVOCATIONS
/** How long the other solutions keep a row. */
export const PEER_ROW_DAYS = 7
/** Defaults of the package. */
const ROW_DAYS = 21
const LEDGER_DAYS = 30

/** How many SQS requests an event in a full batch costs, for sending and receiving. A request has up to 64 KB. */
export function payloadRequests(bytes: number): number {
  return Math.ceil((10 * bytes) / 65_536) / 10
}

export function byteMonths(rowBytes: number, ledgerBytes: number): number {
  return ((rowBytes + ITEM_OVERHEAD) * ROW_DAYS + (ledgerBytes + ITEM_OVERHEAD) * LEDGER_DAYS) / MONTH_DAYS
}

/** Dollars for a million events, without your own rows and the time of your handler. */
export function usdPerMillion(event: PerEvent): number {
  return (
    event.writeUnits * PRICES.writeUnits +
    event.readUnits * PRICES.readUnits +
    event.sqsRequests * PRICES.sqsRequests +
    event.invocations * (PRICES.invocations + 1e6 * INVOCATION_SECONDS * INVOCATION_GB * PRICES.gbSecond) +
    (event.byteMonths / 1e9) * 1e6 * (PRICES.storedGbMonth + PRICES.recoveryGbMonth)
  )
}

/**
 * The other solutions, calculated by AWS's rules: in a transaction, a row costs 2 write units for each KB. An index entry
 * costs one when it is written, and one when it is removed. Powertools writes its record twice for each message.
 */
export function peers(rowBytes: number) {
  const rowUnits = Math.ceil(rowBytes / 1024)
  const neverMarks: PerEvent = {
    writeUnits: 2 * rowUnits + 2,
    readUnits: 0,
    sqsRequests: 2 * payloadRequests(rowBytes) + 0.1,
    invocations: INVOCATIONS,
    byteMonths: ((rowBytes + ITEM_OVERHEAD) * PEER_ROW_DAYS) / MONTH_DAYS,
  }
  return {
    /** Its index entry is written and removed, and the row is updated. */
    ByHand: { ...neverMarks, writeUnits: 2 * rowUnits + 1 + 1 + rowUnits + 2 },
    /** Without a table, so that an event can be lost. */
    OnlySend: { ...neverMarks, writeUnits: 0, invocations: CONSUMER_INVOCATIONS, byteMonths: 0 },
  }
}
