import { createHash } from 'node:crypto'
import { seededRandom } from '../../../../src/cli/demo/chance.ts'
import { ROLES } from '../plan.ts'
import type { AwsRequest, Service } from './proxy.ts'

/** How likely each fault is, for a request that can meet it. */
export const STORMY = {
  /** The connection breaks. The request is not applied. */
  dropped: 0.006,
  /** The request is applied, and the connection breaks before the answer. */
  answerLost: 0.008,
  /** The connection breaks, and the request is applied seconds later. */
  late: 0.005,
  delayed: 0.012,
  /** Applied twice, as by a retry in the network. */
  duplicated: 0.008,
  throttled: 0.008,
  /** 500 or 503. The request is applied or not. */
  serverError: 0.006,
  /** A batch, read or transaction of which only a part succeeds. */
  partial: 0.03,
  /** A transaction that stays in progress for seconds: others see a part of it, and conflict with it. */
  inProgress: 0.08,
  /** A query of an index gets an answer of some time ago. */
  staleIndex: 0.1,
  /** A read without consistency misses what was inserted just now. */
  staleRead: 0.3,
  /** The process dies at this request, or stops for a while. */
  killed: 0.0053,
  frozen: 0.0007,
  /**
   * These three are parts of the time in which an engine is down, a permission is missing, or some groups of a queue
   * are refused.
   */
  outage: 0.04,
  denial: 0.12,
  congestion: 0.4,
}

export type FaultRates = Readonly<Record<keyof typeof STORMY, number>>
export const NO_FAULTS = Object.fromEntries(Object.keys(STORMY).map((kind) => [kind, 0])) as FaultRates

export type Random = () => number

/** Random numbers that only depend on these names. So they are the same in each run of a seed. */
export function randomFor(...names: readonly (string | number)[]): Random {
  return seededRandom(hashOf(names.join('/')))
}

function hashOf(text: string): number {
  return createHash('sha1').update(text).digest().readUInt32BE()
}

export function between(random: Random, from: number, to: number): number {
  return from + random() * (to - from)
}

export function oneOf<Item>(random: Random, items: readonly [Item, ...Item[]]): Item {
  return items[Math.floor(random() * items.length)] ?? items[0]
}

const ALWAYS = ['dropped', 'answerLost', 'delayed', 'throttled', 'serverError'] as const
const READS = /^(GetItem|BatchGetItem)$/
/** Requests that are important and rare get more faults. */
const PARTIAL_WEIGHTS: Readonly<Record<string, number>> = { GetItem: 0, SendMessageBatch: 4, UpdateItem: 3 }

export type RequestFault = keyof Omit<FaultRates, 'killed' | 'frozen' | 'outage' | 'denial' | 'congestion'>

/** At most one fault for a request. */
export function decideFault(request: AwsRequest, rates: FaultRates, random: Random): RequestFault | undefined {
  const { operation, label, role } = request
  const weights: Partial<Record<RequestFault, number>> = {
    ...Object.fromEntries(ALWAYS.map((kind) => [kind, 1])),
    // If a receive came late or twice, it would only hide messages for minutes.
    ...(operation === 'ReceiveMessage' ? {} : { late: 1, duplicated: 1 }),
    ...(operation === 'TransactWriteItems' ? { inProgress: role === 'writer' ? 3 : 1 } : {}),
    ...(label === 'Query index' ? { staleIndex: 1 } : {}),
    ...(READS.test(operation) ? { staleRead: 1 } : {}),
    partial: PARTIAL_WEIGHTS[operation] ?? 1,
  }
  let left = random()
  return (Object.keys(weights) as RequestFault[]).find((kind) => {
    left -= rates[kind] * (weights[kind] ?? 0)
    return left < 0
  })
}

/** How long a fault window lasts at least, in ms of the clock. */
const SPELL_MS = 5000
const PARTS = 5

export type FaultWindow = {
  /** An engine is down: its connections break, it answers 503, or it does not answer before `until`. */
  readonly outage?: {
    readonly service: Service
    readonly manner: 'broken' | 'error' | 'silent'
    readonly until: number
  }
  /** One role has no permission for some operations. */
  readonly isDenied: (request: AwsRequest) => boolean
  /** A FIFO queue stores its groups in partitions. One of them has too much to do, and refuses its messages. */
  readonly isCongested: (group: string | undefined) => boolean
}

/** Faults that affect many requests at once. Only the seed and the time decide about them. */
export function faultWindowAt(seed: number, now: number, rates: FaultRates): FaultWindow {
  const spell = Math.floor(now / SPELL_MS)
  const draw = (kind: 'outage' | 'denial' | 'congestion'): Random | undefined => {
    const random = randomFor(seed, kind, spell)
    return random() < rates[kind] ? random : undefined
  }
  const [outage, denial, congestion] = [draw('outage'), draw('denial'), draw('congestion')]
  const role = denial && oneOf(denial, ROLES)
  const part = congestion && Math.floor(congestion() * PARTS)
  return {
    ...(outage && {
      outage: {
        service: oneOf(outage, ['dynamo', 'sqs']),
        manner: oneOf(outage, ['broken', 'error', 'silent']),
        until: (spell + 1) * SPELL_MS,
      },
    }),
    isDenied: (request) => request.role === role && hashOf(`${spell} ${request.operation}`) % 3 === 0,
    isCongested: (group) => group !== undefined && hashOf(group) % PARTS === part,
  }
}
