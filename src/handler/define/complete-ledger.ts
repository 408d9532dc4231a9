import { OutboxError } from '../../base/errors.ts'
import type { Letters } from '../../ledger/dead-letters/letters.ts'
import type { Ledger } from '../../ledger/ledger.ts'
import type { Pauses } from '../../ledger/pauses/dynamo-pauses.ts'
import type { Limits } from '../../ledger/rate-limits/dynamo-limits.ts'

/**
 * A ledger that has every optional method. `completeLedger` adds fallbacks for those that a user's custom ledger lacks.
 */
export type CompleteLedger = Required<Ledger> & {
  readonly letters: Required<Letters>
  readonly pauses: Required<Pauses>
  readonly limits: Required<Limits>
}

const nothing = async (): Promise<undefined> => undefined
const no = async (): Promise<boolean> => false
const refuse = (option: string) => (): never => {
  throw new OutboxError('INVALID_USE', `\`${option}\` needs a ledger of createLedger.`)
}
/**
 * Stubs for a custom ledger that does not support the handler options `onDeadLetter: 'hold'` and `rateLimit`. They
 * throw, but should never be called, because `checkRegistry` rejects those options at startup.
 */
const noHolds = refuse('onDeadLetter')
const noLimits = refuse('rateLimit')

/** Fallbacks for the optional methods that a custom ledger may not implement. */
const MISSING = {
  decline: refuse('when'),
  nextPage: refuse('next'),
  noteOutOfTime: async () => ({ status: 'written' }),
  noteManifest: nothing,
  swapWorkerName: nothing,
  limits: { takeTurn: noLimits, takeSlot: noLimits, isTurnLost: no, fasterTaker: () => undefined, awaitTurn: noLimits },
  pauses: { refresh: nothing, until: () => 0, failure: () => undefined, extend: nothing },
  letters: {
    isForgotten: no,
    isEnded: no,
    raiseAlarm: nothing,
    drop: nothing,
    closeMoved: nothing,
    park: noHolds,
    holdOf: noHolds,
    head: noHolds,
    advance: noHolds,
    markCopied: noHolds,
    store: async () => ({ status: 'written' }),
  },
} satisfies Partial<CompleteLedger>

/**
 * Adds fallbacks for the optional methods that a custom ledger lacks. A ledger from `createLedger` is returned
 * unchanged.
 */
export function completeLedger(ledger: Ledger): CompleteLedger {
  return withDefaults(ledger, MISSING) as CompleteLedger
}

/**
 * Fills in the properties that `own` lacks from `defaults`. Uses a Proxy rather than a copy, because `own` may be a
 * class instance or have getters.
 */
function withDefaults(own: object, defaults: object): object {
  const added = new Map<PropertyKey, unknown>()
  for (const [name, standIn] of Object.entries(defaults)) {
    const member = Reflect.get(own, name)
    const whole = member && typeof standIn === 'object' ? withDefaults(member, standIn) : (member ?? standIn)
    if (whole !== member) added.set(name, whole)
  }
  if (added.size === 0) return own

  return new Proxy(Object.create(own), {
    get: (_, name) => {
      const member = added.get(name) ?? Reflect.get(own, name)
      return typeof member === 'function' ? member.bind(own) : member
    },
  })
}
