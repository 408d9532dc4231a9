import type { Clock } from '../../../src/base/clock.ts'
import type { Role } from './faults.ts'
import type { Scheduler } from './scheduler.ts'

/** A simulated process, such as one Lambda invocation or one worker. It has its own clock, and can crash or freeze. */
export type Process = {
  readonly role: Role
  readonly name: string
  /** When the process started, in epoch milliseconds of virtual time. */
  readonly born: number
  readonly clock: Clock
  readonly isAlive: () => boolean
  readonly isFrozen: () => boolean
  /** Simulates a crash: the process's timers never fire, and it receives no more responses. */
  readonly kill: (why: string) => void
  /** Holds back the process's timers and responses until this time, in epoch milliseconds. */
  readonly freeze: (until: number) => void
  /** Ends a freeze now. */
  readonly thaw: () => void
  /** Runs `happen` now if the process is running, after the freeze if it is frozen, and never if it has crashed. */
  readonly resume: (happen: () => void) => void
  readonly onEnd: (listener: () => void) => void
  /** Whether this process generated the id. Invariants use this to find the owner of a fencing token. */
  readonly owns: (id: string) => boolean
}

export type ProcessOptions = {
  readonly scheduler: Scheduler
  readonly role: Role
  readonly name: string
  /** The offset of the process's clock from virtual time, in milliseconds. */
  readonly skew: number
  readonly random: () => number
  readonly tell: (who: string, text: string) => void
  /** Called just before the process crashes or freezes. `why` is the argument of `kill`. */
  readonly stops: (process: Process, why?: string) => void
}

export function createProcess({ scheduler, role, name, skew, random, tell, stops }: ProcessOptions): Process {
  const listeners: (() => void)[] = []
  let alive = true
  let frozenUntil = 0
  let ids = 0

  const postponed = new Set<{ readonly at: number; readonly retry: () => void }>()
  const postpone = (at: number, retry: () => void): void => {
    const entry = { at, retry }
    postponed.add(entry)
    scheduler.at(at, () => postponed.delete(entry) && retry())
  }
  const resume = (happen: () => void): void => {
    if (!alive) return
    // The extra millisecond lets overdue timers fire before responses arrive, as in Node's event loop.
    if (frozenUntil > scheduler.now()) postpone(frozenUntil + 1, () => resume(happen))
    else happen()
  }
  const wake = (happen: () => void): void => {
    if (alive && frozenUntil > scheduler.now()) postpone(frozenUntil, () => wake(happen))
    else if (alive) happen()
  }
  const sleep: Clock['sleep'] = (ms, signal) =>
    new Promise((resolve, reject) => {
      if (signal?.aborted) return reject(signal.reason)
      const abort = (): void => {
        cancel()
        reject(signal?.reason)
      }
      const end = (): void => {
        signal?.removeEventListener('abort', abort)
        resolve()
      }
      const cancel = scheduler.in(Math.max(0, ms), () => wake(end))
      signal?.addEventListener('abort', abort)
    })
  const own = Buffer.from(name).toString('hex').padStart(24, '0').slice(-24)
  const id = (): string => {
    ids += 1
    // The id has the format of a UUID, so that it is a valid event id.
    return `${own}${String(ids).padStart(8, '0')}`.replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
  }
  const process: Process = {
    role,
    name,
    born: scheduler.now(),
    clock: { now: () => Math.floor(scheduler.now()) + skew, sleep, random, id },
    isAlive: () => alive,
    isFrozen: () => frozenUntil > scheduler.now(),
    resume,
    kill: (why) => {
      if (!alive) return
      stops(process, why)
      alive = false
      tell(name, `† killed: ${why}`)
      for (const listener of listeners) listener()
    },
    freeze: (until) => {
      stops(process)
      frozenUntil = until
      tell(name, `freezes for ${Math.round((until - scheduler.now()) / 1000)} s`)
    },
    thaw: () => {
      frozenUntil = 0
      for (const { retry } of [...postponed].sort((one, other) => one.at - other.at)) scheduler.in(0, retry)
      postponed.clear()
    },
    onEnd: (listener) => void listeners.push(listener),
    owns: (given) => given.replaceAll('-', '').startsWith(own),
  }
  return process
}
