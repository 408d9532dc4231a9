import { type AttributeValue, UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { marshalItem, plainItem } from '../aws/marshal.ts'
import { asUpdate, type Change } from '../aws/update.ts'
import { errorName, propertyOf } from '../base/errors.ts'
import { sha256 } from '../event/event.ts'
import { coalesce } from './coalesce.ts'
import { isFromWrongClock, MAX_SKEW_MS } from './decide-claim.ts'
import { readItems } from './dynamo-reads.ts'
import { seconds } from './dynamo-transactions.ts'
import { type Item, type ItemKey, type LedgerTable, slotCounterKey, turnCounterKey } from './items.ts'
import type { Rate } from './ledger-row.ts'

/*
 * Two items hand out times, a step apart. The gate gives slots, at which handlers start: only it keeps the limit. The line
 * gives turns, at which waiting events come back: a wrong line costs only time. Each item stores the last time that it gave.
 */

/** A rate limit, for one value of its `key`. */
export type KeyedRate = Rate & { readonly key: string }

type Pace = Pick<Rate, 'runs' | 'perSeconds'>

/** Times are in ms since 1970. The functions reject if DynamoDB does not answer. That may waste a time, but never doubles one. */
export type Limits = {
  /** The next free place in the line. */
  readonly takeTurn: (rate: KeyedRate) => Promise<number>
  /** The next free slot. Undefined if that is later than `latest`, plus the time that DynamoDB takes to answer. */
  readonly takeSlot: (rate: KeyedRate, latest: number) => Promise<number | undefined>
  /** Whether a turn that was given at this time belongs to a line that no longer moves. */
  readonly isTurnLost: (rate: KeyedRate, givenAt: number) => Promise<boolean>
  /** The limit of the handler that took the last slot, as far as this process knows, if it allows more than `rate`. */
  readonly fasterTaker?: (rate: KeyedRate) => Pace | undefined
}

/**
 * How long after its slot a handler may start, in ms. With a step of 1.05 × period ÷ runs, one start too many is at least
 * 102 % of the period away. The 2 % are for clocks that differ.
 */
export const toleranceOf = ({ perSeconds }: Rate): number => perSeconds * 30
/** The time between two slots, or two turns, in ms. */
export const intervalOf = ({ runs, perSeconds }: Pace): number => (perSeconds * 1050) / runs

/** Stored times are in µs, because a step can be 2.1 ms. */
const MICRO = 1000
const KEEP_SECONDS = 2 * 86_400
/** A line starts anew if its gate has been idle for this time and two steps, in ms. */
const IDLE_MS = 60_000
/** How much clocks may differ before a turn looks older than its line, and how long a read of a line holds. In ms. */
const FRESH_MS = 5000
/** A round trip that takes longer is slow, in ms. */
const SLOW_MS = 100
/** How far ahead a time is taken at most, in ms: after one slow round trip, and after two. */
const LONGEST_LEAD_MS = { once: 1000, twice: 5000 }
/** How often a take is planned while other processes keep moving the time. */
const MAX_TRIES = 6
const MAX_RESERVATIONS = 100
/** For how many items a process remembers what it has seen. */
const MAX_ITEMS = 10_000

/** `withinMs`: how long after the answer the time may be. */
type Reservation = { readonly rate: Rate; readonly withinMs: number }

/** One item, as this process saw it last. `last` is in µs, the other times in ms. */
type Schedule = {
  readonly key: ItemKey
  last: number
  /** When it last started from the present, because it had no time to continue from. */
  began: number
  seenAt: number
  /** The limit of its last taker. Older versions do not store it. */
  taker?: Pace | undefined
  reading?: Promise<void> | undefined
}

/** How far ahead a time must be, so that it has not passed when the answer comes. A slow table also varies more. */
function leadTimeOf([last, before]: readonly [number, number]): number {
  if (Math.min(last, before) <= SLOW_MS) return Math.min(LONGEST_LEAD_MS.once, last)
  return Math.min(LONGEST_LEAD_MS.twice, 1.5 * Math.max(last, before))
}

const hashOf = ({ name, key }: KeyedRate): string => sha256(JSON.stringify([name, key])).slice(0, 32)

/**
 * Empties the waiting line of a rate limit. Each event that still waits takes a new turn when it is next received. The gate
 * is not changed, so the limit holds. Does nothing if the line does not exist.
 */
export async function restartLine({ client, tableName, clock }: LedgerTable, rate: KeyedRate): Promise<void> {
  const change = { set: marshalItem({ last: 0, began: clock.now() }), condition: 'attribute_exists(#last)' }
  try {
    await client.send(
      new UpdateItemCommand(asUpdate(tableName, marshalItem(turnCounterKey(hashOf(rate), rate)), change)),
    )
  } catch (error) {
    if (errorName(error) !== 'ConditionalCheckFailedException') throw error
  }
}

export function createLimits(table: LedgerTable): Limits {
  const { client, tableName, clock } = table
  const known = new Map<string, Schedule & { readonly take: (take: Reservation) => Promise<number | undefined> }>()
  let roundTrips: readonly [number, number] = [0, 0]
  let takes = 0

  const learn = (schedule: Schedule, { last = 0, began = 0, taker }: Item = {}): void => {
    Object.assign(schedule, { last: Number(last), began: Number(began), taker, seenAt: clock.now() })
  }
  /** The events of a batch share one read. */
  const read = (first: Schedule, ...more: readonly Schedule[]): Promise<void> => {
    const all = [first, ...more]
    first.reading ??= readItems(
      table,
      all.map(({ key }) => key),
    )
      .then((items) => {
        for (const [n, schedule] of all.entries()) learn(schedule, items[n])
      })
      .finally(() => (first.reading = undefined))
    return first.reading
  }

  /** Returns the new `last`, or undefined if the condition failed. Either way, `schedule` then has what is stored. */
  const update = async (schedule: Schedule, change: Change): Promise<number | undefined> => {
    const sentAt = clock.now()
    const set = { ...change.set, ...marshalItem({ expires: seconds(sentAt) + KEEP_SECONDS }) }
    const input = asUpdate(tableName, marshalItem(schedule.key), { ...change, set })
    try {
      const returning = { ReturnValues: 'ALL_NEW', ReturnValuesOnConditionCheckFailure: 'ALL_OLD' } as const
      const { Attributes = {} } = await client.send(new UpdateItemCommand({ ...input, ...returning })).finally(() => {
        roundTrips = [clock.now() - sentAt, roundTrips[0]]
      })
      learn(schedule, plainItem(Attributes))
      return schedule.last
    } catch (error) {
      if (errorName(error) !== 'ConditionalCheckFailedException') throw error
      const item = propertyOf(error, 'Item') as Record<string, AttributeValue> | undefined
      if (item === undefined) await read(schedule)
      else learn(schedule, plainItem(item))
      return undefined
    }
  }

  /** Takes up to `count` times with one write. A write that is sent twice only wastes times. */
  const reserve = async (
    schedule: Schedule,
    { rate, withinMs }: Reservation,
    count: number,
  ): Promise<readonly number[]> => {
    const step = Math.ceil(intervalOf(rate) * MICRO)
    const taker = { runs: rate.runs, perSeconds: rate.perSeconds }
    for (let tries = 0; tries < MAX_TRIES; tries++) {
      const now = clock.now()
      const earliest = Math.ceil(now + leadTimeOf(roundTrips)) * MICRO
      const end = Math.min(LAST_TURN * MICRO, earliest + Math.max(0, Math.floor(withinMs)) * MICRO)
      // A time that has only just passed can still be used. So one late start does not delay all that follow.
      const oldest = earliest - step - (toleranceOf(rate) / 2) * MICRO
      // No gate is so far ahead, unless a wrong clock has set it.
      const wrong = Math.min(Number.MAX_SAFE_INTEGER, end + MAX_SKEW_MS * MICRO)
      const isIdle = schedule.last < oldest || schedule.last > wrong
      const room = Math.floor((end - (isIdle ? earliest : schedule.last + step)) / step) + 1
      const length = Math.min(count, room)
      if (length <= 0) break
      const change: Change = isIdle
        ? {
            set: marshalItem({ last: earliest + (length - 1) * step, began: now, taker }),
            condition: 'attribute_not_exists(#last) OR #last < :oldest OR #last > :wrong',
            values: marshalItem({ ':oldest': oldest, ':wrong': wrong }),
          }
        : {
            set: marshalItem({ taker }),
            add: marshalItem({ last: length * step }),
            condition: '#last BETWEEN :oldest AND :newest',
            values: marshalItem({ ':oldest': oldest, ':newest': end - length * step }),
          }
      const last = await update(schedule, change)
      if (last !== undefined) return Array.from({ length }, (_, n) => (last - (length - 1 - n) * step) / MICRO)
    }
    return []
  }

  const open = (key: ItemKey, rate: Rate): NonNullable<ReturnType<typeof known.get>> => {
    // Handlers of one name may have different limits during a deployment. Each keeps its own step.
    const id = `${key.pk} ${rate.runs} ${rate.perSeconds}`
    const found = known.get(id)
    if (found !== undefined) return found
    const send = async (all: readonly Reservation[]): Promise<readonly { readonly time: number | undefined }[]> => {
      const times = await reserve(
        schedule,
        { rate, withinMs: Math.min(...all.map(({ withinMs }) => withinMs)) },
        all.length,
      )
      return all.map((_, n) => ({ time: times[n] }))
    }
    const shared = coalesce({ maxJobs: MAX_RESERVATIONS, keyOf: () => String(takes++), send })
    const schedule = { key, last: 0, began: 0, seenAt: 0, take: async (take: Reservation) => (await shared(take)).time }
    if (known.size >= MAX_ITEMS) known.clear()
    known.set(id, schedule)
    return schedule
  }
  const itemsOf = (rate: KeyedRate) => {
    const hash = hashOf(rate)
    return { gate: open(slotCounterKey(hash), rate), line: open(turnCounterKey(hash, rate), rate) }
  }

  /** Whether the events in this line have stopped coming for their turns, as after a purge, or a wrong clock has begun it. */
  const isAbandoned = async (rate: KeyedRate): Promise<boolean> => {
    const { gate, line } = itemsOf(rate)
    const looksIdle = (): boolean => {
      const now = clock.now()
      if (isFromWrongClock(line.began, now)) return true
      const signs = [gate.last / MICRO, line.began].filter((time) => !isFromWrongClock(time, now))
      return now - Math.max(0, ...signs) > IDLE_MS + 2 * intervalOf(rate)
    }
    if (looksIdle() && clock.now() - gate.seenAt > FRESH_MS) await read(gate, line)
    return looksIdle()
  }

  return {
    takeSlot: (rate, latest) => itemsOf(rate).gate.take({ rate, withinMs: latest - clock.now() }),
    takeTurn: async (rate) => {
      const { line } = itemsOf(rate)
      const take = async (): Promise<number> => (await line.take({ rate, withinMs: LAST_TURN })) ?? clock.now()
      const turn = await take()
      const { began } = line
      if (turn < clock.now() + FRESH_MS || !(await isAbandoned(rate).catch(() => false))) {
        // Another event of this process may have started the line anew meanwhile.
        return line.began === began ? turn : take()
      }
      await update(line, { set: marshalItem({ last: 0, began: clock.now() }), expect: marshalItem({ began }) })
      return take()
    },
    fasterTaker: (rate) => {
      const { taker } = itemsOf(rate).gate
      return taker && intervalOf(taker) < intervalOf(rate) ? taker : undefined
    },
    isTurnLost: async (rate, givenAt) => {
      const { gate, line } = itemsOf(rate)
      if (clock.now() - line.seenAt > IDLE_MS) await read(gate, line)
      return line.began > givenAt + FRESH_MS || isAbandoned(rate)
    },
  }
}

/** In the year 2223. In µs, JavaScript still counts exactly up to it. */
const LAST_TURN = 8e12
