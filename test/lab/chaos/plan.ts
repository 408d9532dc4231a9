import type { HandlerOptions } from '../../../src/consumer/index.ts'

/** The queues, types of events and handlers of the rig. Its processes and the audit use this list. */

export const QUEUES = ['main', 'side', 'plain'] as const
export type QueueName = (typeof QUEUES)[number]

export const ROLES = [
  'writer',
  'relay',
  'sweeper',
  'consumer-main',
  'consumer-side',
  'consumer-plain',
  'worker',
  'operator',
] as const
export type Role = (typeof ROLES)[number]

/** Whether the role runs a renamed handler, in two versions side by side. */
export const hasVersions = (role: Role): boolean => role === 'worker' || role === 'consumer-plain'

export type HandlerName =
  | `main/${'apply' | 'notify'}`
  | `side/${'mirror' | 'echo'}`
  | `plain/${'record' | 'ring' | 'book' | 'weigh'}`
  | `desk/${'file' | 'copy' | 'book' | 'weigh'}`
/** Where the rows of a type go, and which handlers must have handled each event in the end. */
type TypeRule = { readonly to: readonly QueueName[]; readonly handlers: readonly HandlerName[] }

/** `step` to `aside` and `trail` are ordered, several types in one group. The others are unordered, except `task`. */
export const TYPES: Readonly<Record<string, TypeRule>> = {
  step: { to: ['main'], handlers: ['main/apply'] },
  pair: { to: ['main'], handlers: ['main/apply', 'main/notify'] },
  ping: { to: ['main'], handlers: ['main/notify'] },
  both: { to: ['main', 'side'], handlers: ['main/apply', 'side/mirror'] },
  aside: { to: ['side'], handlers: ['side/mirror'] },
  note: { to: ['plain'], handlers: ['plain/record'] },
  bell: { to: ['plain'], handlers: ['plain/ring'] },
  follow: { to: ['side'], handlers: ['side/mirror'] },
  trail: { to: ['side'], handlers: ['side/echo'] },
  task: { to: [], handlers: ['desk/file', 'desk/copy'] },
  load: { to: ['plain'], handlers: ['plain/book', 'plain/weigh'] },
  haul: { to: [], handlers: ['desk/book', 'desk/weigh'] },
}

/**
 * These handlers have another name in each version. Both versions run until the causes of failure are fixed, so each new
 * process is a rename or its rollback. The retries of `weigh` deliver their finished events again.
 */
export const RENAMED: ReadonlySet<string> = new Set<HandlerName>(['plain/book', 'desk/book'])
export const VERSIONS = ['old', 'new'] as const
export type Version = (typeof VERSIONS)[number]
export const nameIn = (version: Version, handler: string): string =>
  RENAMED.has(handler) ? `${handler}-${version}` : handler
export const withoutVersion = (name: string): string => name.replace(/-(old|new)$/, '')
export const isRenamed = (name: string): boolean => RENAMED.has(withoutVersion(name))

/** The keys and groups of the events that only a retry or the sweeper can send begin with this. */
export const RETRIED = 'retried-'

/** Events of this source are of the types `task` and `haul`, and go to the workers, which have the same name. */
export const WORKER_SOURCE = 'desk'
/** These two share the hold of a group: the first says `'hold'`, and the second has the default. All others continue. */
export const HOLDING: HandlerName = 'main/apply'
export const HOLDING_BY_DEFAULT: HandlerName = 'main/notify'
/** For a quarter of their events, these handlers write a page before their effect. */
export const PAGING: ReadonlySet<string> = new Set<HandlerName>(['side/mirror', 'desk/copy'])
export const hasPage = (handler: string, id: string): boolean => PAGING.has(handler) && /^[0-3]/.test(id)
/** The option `when` of these handlers declines an eighth of their events. */
export const DECLINING: ReadonlySet<string> = new Set<HandlerName>(['main/notify', 'plain/ring', 'desk/file'])
export const isDeclined = (handler: string, id: string): boolean => DECLINING.has(handler) && /^[45]/.test(id)
/** Clocks differ by minutes here, so the audit cannot count starts. It finds what the rate limit loses or reorders. */
export const LIMITS: Readonly<Partial<Record<string, HandlerOptions>>> = {
  'plain/ring': { rateLimit: { runs: 30_000, perSeconds: 600 } },
  'plain/record': { timeoutSeconds: 45 },
  'side/echo': { timeoutSeconds: 45 },
  'desk/file': { timeoutSeconds: 45 },
}
/** What an operator does in turn, apart from redrives. */
export const ACTS = ['pause', 'forget', 'discard', 'stop', 'forget', 'discard', 'stop'] as const
export type Act = (typeof ACTS)[number]
/** Stands for data of the event in the texts of errors. */
export const SECRET = 'ann@example.com'

/** These handlers write their effect with `ctx.commit`. The others act outside of AWS, at least once. */
export const COMMITTING: ReadonlySet<string> = new Set<HandlerName>([
  'main/apply',
  'side/mirror',
  'plain/record',
  'desk/file',
  'desk/copy',
  'plain/book',
  'plain/weigh',
  'desk/book',
  'desk/weigh',
])

/** How a handler misbehaves, and how likely that is. */
export const HANDLER_FAULTS = {
  /** Throws in its first `times` attempts. */
  fails: 0.02,
  /** Throws until its cause is fixed at the end of the run. */
  poison: 0.002,
  /** Throws a permanent error until then. */
  permanent: 0.003,
  /** Often asks to be retried later until then, sometimes for all events. */
  waits: 0.006,
  /** Takes most of its function's time. */
  slow: 0.003,
  /** Never returns in its first attempt. If a worker waits for it, it throws after a lease and a half. */
  hangs: 0.001,
  /** Blocks the event loop beyond the time limits in its first attempt. */
  blocks: 0.002,
  /** Throws until its cause is fixed, and its message has used up its receives. */
  worn: 0.01,
  /** Kills its process in its first attempt. */
  crashes: 0.002,
  /** Ignores that its commit failed. */
  swallows: 0.024,
  /** Throws after its commit. */
  'throws-after': 0.01,
}
export type HandlerFault = {
  readonly handler: HandlerName
  readonly kind: keyof typeof HANDLER_FAULTS
  readonly times: number
}

/** The data of the events. */
export type EventData = {
  /** The transaction that wrote the event. Missing if several may write it: then it has one of two contents. */
  readonly tx?: string
  readonly variant?: number
  /** The event whose handler wrote this one. */
  readonly of?: string
  readonly handlerFault?: HandlerFault | undefined
  /** Its handler writes a keyed event. */
  readonly follow?: boolean | undefined
  /** Its handler writes an event of this ordered group. */
  readonly trail?: string | undefined
  /** Makes the event too long for the side queue. */
  readonly pad?: string | undefined
}

/** Attempts of a handler before its event becomes a dead letter. */
export const MAX_ATTEMPTS = 4
/** The longest message that the side queue accepts until it is fixed, in bytes. */
export const SIDE_MAX_BYTES = 1600
/** Timeout of the functions, ms of the clock. */
export const FUNCTION_MS = 60_000
export const EFFECTS_TABLE = 'effects'

/** Timers that are set this far ahead never fire in a run. So one that was not canceled is still there at the end. */
export const FAR_MS = 30 * 86_400_000
