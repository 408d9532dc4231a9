import { checkOptionsLeniently } from '../base/lenient-options.ts'
import { checkOptions, invalidSetting, isText, omitUndefined } from '../base/options.ts'
import { sha256 } from '../event/event.ts'
import type { PendingRow } from '../table/read-row.ts'
import { destinationHash } from '../table/sent.ts'
import type { RouteOutline } from '../table/stored-routes.ts'

/**
 * Sends to a destination, such as an SQS queue. It knows the limits and errors of its service. It knows
 * nothing about rows.
 */
export type Publisher = {
  /** The name of the destination, 1–64 characters. Never change it: it is stored with events. */
  readonly name: string
  /** Only for an SQS queue. With it, `verify` follows the events to the consumer of that queue. */
  readonly queueUrl?: string
  /** The most messages that one request may contain. */
  readonly maxEntries: number
  /** The most bytes that one request may have, as the service counts them. */
  readonly maxBytes: number
  /** The size of a message in bytes, as the service counts it. Attributes count too. */
  readonly sizeOf: (message: OutgoingMessage) => number
  /**
   * Sends one request. Returns one outcome for each message, in the same order. Never throws.
   *
   * If the service's answer does not mention a message, its outcome is `failed`. If the whole request fails, every
   * message is `failed`, or `refused` if the service will never accept the content.
   */
  readonly publish: (messages: readonly OutgoingMessage[], signal?: AbortSignal) => Promise<readonly PublishOutcome[]>
}

/** A destination that passes each message on to other destinations. `dev` and the test kit have one. */
export type Forwarder = Publisher & {
  /** The URLs of all queues behind it. */
  readonly forwardsTo: readonly string[]
  /** Where a message has gone that it has accepted. */
  readonly forwardedTo: (message: OutgoingMessage) => readonly Publisher[]
}

/** One event, as a destination gets it. */
export type OutgoingMessage = {
  /** The id of the event. A redrive or replay adds an ending, such as `-r1`. */
  readonly deduplicationId: string
  /**
   * `source/group`, or the id of the event if it has no group. If a queue would refuse this text, it is `h-` and its
   * SHA-256.
   */
  readonly groupId: string
  /** The event as CloudEvents JSON. */
  readonly body: string
  /** Only for a replay: says which handlers get the event. A destination that cannot carry it leaves it out. */
  readonly rerun?: string
  /** @deprecated Use `rerun`. */
  readonly note?: string
  /** Can be missing if another program wrote the row. */
  readonly source?: string | undefined
  readonly type?: string | undefined
}

export type PublishOutcome =
  | { readonly status: 'accepted' }
  /** The service will never accept this content. The event becomes a dead letter with this reason. */
  | { readonly status: 'refused'; readonly reason: string }
  /**
   * Any other problem, such as an outage or a missing permission. The event stays in the table and is sent again later.
   */
  | { readonly status: 'failed'; readonly reason: string }

export type PublisherOptions = {
  /** The name of this destination, 1–64 characters. Never change it: it is stored with events. */
  readonly name: string
  /** The largest event that the service accepts, in bytes. A larger one becomes a dead letter. Default: no limit. */
  readonly maxBytes?: number
  /** Sends one event. If it throws, the event stays in the table and is sent again later. */
  readonly send: (message: OutgoingMessage, signal: AbortSignal) => Promise<PublishOutcome>
}

const OPTIONS = { name: true, maxBytes: true, send: true } satisfies Record<keyof PublisherOptions, true>

/** Creates a destination of your own, for a service that takes one event at a time. */
export function createPublisher(options: PublisherOptions): Publisher {
  checkOptionsLeniently('createPublisher', options, OPTIONS)
  const { name, maxBytes = Number.POSITIVE_INFINITY, send } = options
  if (typeof send !== 'function') throw invalidSetting('send', 'must be a function')
  const sizeOf = ({ body }: OutgoingMessage): number => Buffer.byteLength(body)
  const publish = async (message: OutgoingMessage, signal: AbortSignal): Promise<PublishOutcome> => {
    if (sizeOf(message) <= maxBytes) return send(message, signal)
    return { status: 'refused', reason: `the event has ${sizeOf(message)} bytes; ${name} accepts at most ${maxBytes}` }
  }
  return {
    name,
    maxEntries: 1,
    maxBytes,
    sizeOf,
    publish: (messages, signal = AbortSignal.any([])) => Promise.all(messages.map((one) => publish(one, signal))),
  }
}

/** How to send one kind of request, and how to read its errors. */
type Requests<Entry> = {
  /** Sends one request. Returns one outcome for each entry, in the same order. Rejects if the whole request failed. */
  readonly send: (entries: readonly Entry[]) => Promise<readonly PublishOutcome[]>
  /** Whether a single entry may have caused this error. */
  readonly isAboutOneEntry: (error: unknown) => boolean
  /** The outcome of each entry if its request failed with this error. */
  readonly judge: (error: unknown) => PublishOutcome
}

/**
 * Sends entries in one request. If a single bad entry may have made the service refuse all of them, each is sent alone.
 * Then only the bad one fails.
 */
export async function sendTogether<Entry>(
  entries: readonly Entry[],
  requests: Requests<Entry>,
): Promise<readonly PublishOutcome[]> {
  try {
    return await requests.send(entries)
  } catch (error) {
    if (entries.length === 1 || !requests.isAboutOneEntry(error)) return entries.map(() => requests.judge(error))
  }
  const outcomes: PublishOutcome[] = []
  for (const entry of entries) outcomes.push(...(await sendTogether([entry], requests)))
  return outcomes
}

/** Throws `INVALID_SETTING` if a name does not have 1–64 characters. */
export function checkDestinationName(path: string, name: unknown): void {
  if (typeof name === 'string' && name.length >= 1 && name.length <= 64) return
  throw invalidSetting(path, 'must have 1 to 64 characters; set `name` if the queue or bus has a longer name')
}

/** Says which events go where. An event goes to the destinations of all routes that match it. */
export type Route = {
  /** Only events from these sources. Default: all. */
  readonly source?: string | readonly string[]
  /** Only events of these types. Default: all. */
  readonly type?: string | readonly string[]
  /**
   * Where these events go. With `[]`, they are marked as relayed without being sent. You can replay them while they are
   * kept.
   */
  readonly to: Publisher | readonly Publisher[]
}

const ROUTE = { source: true, type: true, to: true } satisfies Record<keyof Route, true>

export type Routing = {
  /** All destinations, each once. */
  readonly publishers: readonly Publisher[]
  /** The routes as plain data. */
  readonly outline: readonly RouteOutline[]
  /** The names of a row's destinations. Undefined if no route matches the row. */
  readonly destinationsOf: (row: Pick<OutgoingMessage, 'source' | 'type'>) => readonly string[] | undefined
}

/** Checks the routes. Throws `INVALID_SETTING` if there is no route, or if two destinations have the same name. */
export function compileRoutes(routes: readonly Route[]): Routing {
  if (!Array.isArray(routes) || routes.length === 0)
    throw invalidSetting('routes', 'must be an array with at least one route')
  const publishers = new Map<string, Publisher>()
  const rules = routes.map((route: Route, index) => {
    const path = `routes[${index}]`
    checkOptions(path, route, ROUTE)
    const to = [route.to].flat() as readonly Publisher[]
    for (const publisher of to) {
      if (typeof publisher?.publish !== 'function' || typeof publisher.sizeOf !== 'function')
        throw invalidSetting(
          `${path}.to`,
          'must be a destination, for example made by createSqsPublisher, or an array of destinations',
        )
      checkDestinationName(`${path}.to.name`, publisher.name)
      if ((publishers.get(publisher.name) ?? publisher) !== publisher)
        throw invalidSetting(`${path}.to.name`, 'is also the name of another destination; give each its own name')
      publishers.set(publisher.name, publisher)
    }
    return {
      names: [...new Set(to.map(({ name }) => name))],
      sources: route.source === undefined ? undefined : namesOf(`${path}.source`, route.source),
      types: route.type === undefined ? undefined : namesOf(`${path}.type`, route.type),
    }
  })
  return {
    publishers: [...publishers.values()],
    outline: rules.map(({ names, sources, types }) => ({
      ...omitUndefined({ source: sources && [...sources], type: types && [...types] }),
      to: names.map((name) => {
        const { queueUrl, forwardsTo }: Partial<Forwarder> = publishers.get(name) ?? {}
        return { name, ...omitUndefined({ queueUrl, forwardsTo }) }
      }),
    })),
    destinationsOf: ({ source = '', type = '' }) => {
      // A route that names sources or types does not match a row without them, because names are never empty.
      const taking = rules.filter(({ sources, types }) => (sources?.has(source) ?? true) && (types?.has(type) ?? true))
      const [only] = taking
      if (only === undefined || taking.length === 1) return only?.names
      return [...new Set(taking.flatMap(({ names }) => names))]
    },
  }
}

function namesOf(path: string, value: string | readonly string[]): ReadonlySet<string> {
  const names = [value].flat()
  if (names.every(isText)) return new Set(names)
  throw invalidSetting(path, 'must be a non-empty string, or an array of them')
}

const GROUP_ID = /^[\x21-\x7e]{1,128}$/

/**
 * Returns the message for a row, with the body as it is stored.
 *
 * A redrive changes the deduplication id. Otherwise SQS would drop the message if it came within 5 minutes. A row
 * without a group uses its event id as the group, so it waits for no other event.
 */
export function outgoingMessage(row: PendingRow): OutgoingMessage {
  const { id, redrives, group = id, source, type, note } = row
  return {
    deduplicationId: redrives === 0 ? id : `${id}-r${redrives}`,
    groupId: GROUP_ID.test(group) ? group : `h-${sha256(group)}`,
    // Unpacked only when it is sent, because a large body may be stored as gzip.
    get body() {
      return row.body
    },
    source,
    type,
    ...(note === undefined ? {} : { rerun: note, note }),
  }
}

/**
 * Returns the hashes of the destinations that have a row. A row is marked when all destinations of its routes have it.
 * Others may have accepted it under earlier routes.
 */
export function createSentTo({ publishers, destinationsOf }: Routing): (row: PendingRow) => readonly string[] {
  const hashes = new Map<string | undefined, readonly string[]>()
  return (row) => {
    const names = row.forgotten ? [] : (destinationsOf(row) ?? [])
    const all = hashes.get(row.region) ?? publishers.map((publisher) => destinationHash(publisher, row.region))
    hashes.set(row.region, all)
    return all.flatMap((hash, n) => {
      const { name = '', forwardedTo }: Partial<Forwarder> = publishers[n] ?? {}
      if (!names.includes(name) && !row.accepted.has(name)) return []
      return forwardedTo?.(outgoingMessage(row)).map((next) => destinationHash(next, row.region)) ?? hash
    })
  }
}
