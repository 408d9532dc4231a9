import { checkOptions } from '../base/options.ts'
import { inMemory, type ServiceFault } from './fake-client.ts'
import { LOCAL_ACCOUNT, LOCAL_REGION } from './lambda-events.ts'

/**
 * An entry of a `PutEvents` request. It is declared here, so that the test kit's types do not require
 * `@aws-sdk/client-eventbridge` to be installed.
 * @opaque
 */
type Entry = {
  readonly Source?: string | undefined
  readonly DetailType?: string | undefined
  readonly Detail?: string | undefined
  readonly EventBusName?: string | undefined
  readonly Time?: unknown
  readonly Resources?: readonly string[] | undefined
}

/** The input of `PutEvents` or `DescribeEventBus`. @opaque */
export type EventBridgeInput = { readonly Entries?: readonly Entry[]; readonly Name?: string }

export type FakeEventBridgeOptions = {
  /** The names of the event buses. Default: only `default`. */
  readonly buses?: readonly string[]
  /**
   * Called before each request. Return an error to fail the whole request, for example to simulate an outage,
   * throttling or a missing permission.
   */
  readonly failRequest?: (action: string, input: EventBridgeInput) => ServiceFault | undefined
  /** Called for each `PutEvents` entry that passes validation. Return an error to fail only that entry. */
  readonly refuseEntry?: (entry: Entry) => ServiceFault | undefined
  /** Called with each event that reaches a bus, like the target of a catch-all EventBridge rule. */
  readonly target?: (event: BusEvent) => unknown
}

/** An event in the format that EventBridge delivers to a rule's target. @opaque */
export type BusEvent = {
  readonly version: '0'
  readonly id: string
  readonly 'detail-type': string
  readonly source: string
  readonly account: string
  readonly time: string
  readonly region: string
  readonly resources: readonly string[]
  readonly detail: Record<string, unknown>
}

const OPTIONS = { buses: true, failRequest: true, refuseEntry: true, target: true } satisfies Record<
  keyof FakeEventBridgeOptions,
  true
>

export type FakeEventBridge = {
  /**
   * Pass this to `new EventBridgeClient(config)`. That client's requests are handled in memory, and retries are
   * disabled.
   */
  readonly config: ReturnType<typeof inMemory>
  /** The names of the event buses that exist. Add or remove a name to simulate creating or deleting a bus. */
  readonly buses: Set<string>
  /** All events that were sent to an existing bus, in order. */
  readonly delivered: readonly BusEvent[]
  /** All requests, in order. */
  readonly requests: readonly { readonly action: string; readonly entries: readonly Entry[] }[]
}

/** The maximum length of each string in an entry's `Resources`. */
const MAX_RESOURCE = 2048
/** EventBridge's size limit for all entries of one `PutEvents` request: just under 1 MiB. */
const MAX_BYTES = 1_048_575
const INT64 = { min: -(2n ** 63n), max: 2n ** 63n - 1n }

/**
 * Creates an in-memory fake of EventBridge that needs no server. Like the real service, it rejects oversized requests,
 * missing fields and invalid JSON, and it accepts but silently drops an event for a bus that does not exist.
 */
export function createFakeEventBridge(options: FakeEventBridgeOptions = {}): FakeEventBridge {
  checkOptions('createFakeEventBridge', options, OPTIONS)
  const buses = new Set(options.buses ?? ['default'])
  const delivered: BusEvent[] = []
  const requests: { action: string; entries: readonly Entry[] }[] = []
  let dropped = 0

  const put = async (entry: Entry): Promise<object> => {
    const refused = entryFault(entry) ?? options.refuseEntry?.(entry)
    if (refused !== undefined) return { ErrorCode: refused.code, ErrorMessage: refused.message }

    if (!buses.has(nameOf(entry.EventBusName ?? 'default'))) return { EventId: `event-dropped-${dropped++}` }

    const event = eventOf(entry, `event-${delivered.length}`)
    delivered.push(event)
    await options.target?.(event)
    return { EventId: event.id }
  }

  const answer = async (action: string, input: EventBridgeInput): Promise<ServiceFault | object> => {
    const { Entries = [], Name = 'default' } = input
    requests.push({ action, entries: Entries })
    const failure = options.failRequest?.(action, input)
    if (failure !== undefined) return failure

    if (action === 'DescribeEventBus') {
      if (buses.has(nameOf(Name))) return { Name: nameOf(Name) }
      return { code: 'ResourceNotFoundException', message: 'Event bus does not exist.' }
    }

    const whole = requestFault(Entries)
    if (whole !== undefined) return whole
    const results = await Promise.all(Entries.map(put))
    return { FailedEntryCount: results.filter((result) => 'ErrorCode' in result).length, Entries: results }
  }

  return { config: inMemory('events', answer), buses, delivered, requests }
}

function eventOf({ Source = '', DetailType = '', Detail = '', Resources = [] }: Entry, id: string): BusEvent {
  return {
    version: '0',
    id,
    'detail-type': DetailType,
    source: Source,
    account: LOCAL_ACCOUNT,
    time: '2026-01-31T12:00:00Z',
    region: LOCAL_REGION,
    resources: Resources,
    detail: JSON.parse(Detail) as Record<string, unknown>,
  }
}

export function requestFault(entries: readonly Entry[]): ServiceFault | undefined {
  if (entries.length < 1 || entries.length > 10) {
    return {
      code: 'ValidationException',
      message: "1 validation error detected: Value at 'entries' failed to satisfy constraint: 1 to 10",
    }
  }
  if (entries.some(({ Resources = [] }) => Resources.some((text) => text.length > MAX_RESOURCE))) {
    return { code: 'ValidationException', message: '1 validation error detected: a resource has over 2048 characters' }
  }

  const bytes = entries.reduce((sum, entry) => sum + bytesOf(entry), 0)
  if (bytes <= MAX_BYTES) return undefined
  return { code: 'ValidationException', message: 'Total size of the entries in the request is over the limit.' }
}

function bytesOf({ Time, Source = '', DetailType = '', Detail = '', Resources = [] }: Entry): number {
  return (Time === undefined ? 0 : 14) + Buffer.byteLength([Source, DetailType, Detail, ...Resources].join(''))
}

export function entryFault(entry: Entry): ServiceFault | undefined {
  for (const field of ['Source', 'DetailType', 'Detail'] as const) {
    if (entry[field]) continue
    const message = `Parameter ${field} is not valid. Reason: ${field} is a required argument.`
    return { code: 'InvalidArgument', message }
  }

  if (entry.Source?.startsWith('aws.')) {
    return { code: 'NotAuthorizedForSourceException', message: 'Not authorized for the source.' }
  }
  return isReadable(entry.Detail ?? '') ? undefined : { code: 'MalformedDetail', message: 'Detail is malformed.' }
}

/**
 * Whether EventBridge would accept `text` as an event's `Detail`. It must be a JSON object, with integers of at most 64
 * bits and at most 1,000 levels of nesting.
 */
function isReadable(text: string): boolean {
  const integers = (_: string, value: unknown, { source = '' }: { source?: string } = {}): unknown => {
    const beyond = /^-?\d+$/.test(source) && (BigInt(source) < INT64.min || BigInt(source) > INT64.max)
    if (beyond) throw new Error('beyond 64 bits')
    return value
  }

  try {
    const parsed: unknown = JSON.parse(text, integers as never)
    return typeof parsed === 'object' && parsed !== null && !Array.isArray(parsed) && depthOf(text) <= 1000
  } catch {
    return false
  }
}

function depthOf(text: string): number {
  let depth = 0
  let most = 0
  for (const [token] of text.matchAll(/"(?:[^"\\]|\\.)*"|[[\]{}]/g)) {
    if (token === '{' || token === '[') depth += 1
    if (token === '}' || token === ']') depth -= 1
    most = Math.max(most, depth)
  }
  return most
}

const nameOf = (nameOrArn: string): string => nameOrArn.slice(nameOrArn.lastIndexOf('/') + 1)
