import { expect } from 'vitest'
import { type HandlerContext, type HandlerOptions, on } from '../../../src/consumer/index.ts'
import type { Event } from '../../../src/event/event.ts'
import { isGivenUp, stateOf } from '../../../src/ledger/format/state.ts'
import { DAY } from '../../support/durations.ts'
import { rowOf } from '../simulator/edges.ts'
import type { Outage } from '../simulator/faults.ts'
import type { Process } from '../simulator/process.ts'
import { count, nameOf, openSite } from '../simulator/site.ts'

/** The requests that an outage hits, and what it does to them. */
export type Trouble = Omit<Outage, 'target' | 'from' | 'seconds'> & { readonly target?: string }

export const COMMITS = { op: 'TransactWriteItems' }
export const SLOTS = { op: 'UpdateItem', mentions: '! gate' }
export const TOMBSTONES = { op: 'BatchGetItem', mentions: '! forgotten' }
export const PAUSES = { op: 'BatchGetItem', mentions: '"pause"' }
export const CLAIMS_AND_RESULTS = { op: 'BatchExecuteStatement' }

export type Run = {
  readonly name: string
  readonly process: Process
  readonly context: HandlerContext
  /** Counts the event through `ctx.commit`. */
  readonly commit: (options?: object) => Promise<unknown>
  /** Sleeps until the function has run for this many milliseconds. */
  readonly sleepUntil: (ms: number) => Promise<void>
}

export type ShopOptions = Partial<Parameters<typeof openSite>[0]> & {
  readonly handle?: (run: Run) => unknown
  readonly options?: HandlerOptions
  /** Kills the process in the first run of the handler, so that the next run is a retry in isolation. */
  readonly crashesOnce?: boolean
}

/** A site with one handler, which commits unless `handle` says otherwise. */
export function openShop({ handle = ({ commit }) => commit(), options, crashesOnce, ...more }: ShopOptions = {}) {
  const runs: Run[] = []
  const processes: Process[] = []
  let hasCrashed = false
  const site = openSite({
    runner: 'Lambda consumer',
    ...more,
    handlers: (process) => {
      processes.push(process)
      const run = (event: Event, context: HandlerContext) => {
        if (!process.isAlive()) return never()
        if (crashesOnce && !hasCrashed) {
          hasCrashed = true
          return new Promise(() => process.kill('crashes in its handler'))
        }

        const { clock, born } = process
        const commit = (more?: object) => count('h', event, context, more)
        const sleepUntil = (ms: number) => clock.sleep(born + ms - clock.now())
        const one = { name: nameOf(event), process, context, commit, sleepUntil }
        runs.push(one)
        return handle(one)
      }
      return [on('t', 'h', run, options)]
    },
  })

  const seen = { attempts: 0, isolations: 0, deadLetters: 0 }
  site.ledger.onChange(({ before, after }) => {
    const row = rowOf(after)
    seen.attempts = Math.max(seen.attempts, row?.attempts ?? 0)
    seen.isolations += Number(row?.status === 'alone' && row.token !== rowOf(before)?.token)
    seen.deadLetters += Number(isGivenUp(row) && !isGivenUp(rowOf(before)))
  })
  const isSettled = (events: number) => site.rows().filter((row) => /handled|dead/.test(stateOf(row))).length >= events

  return {
    ...site,
    runs,
    seen,
    processes,
    logged: (text: string) => site.logs.filter((line) => line.includes(text)),
    /** Starts outages, and ends those that were started before. */
    trouble: (troubles: readonly Trouble[], ms = 14 * DAY) =>
      site.startFaults(troubles.map((one) => ({ target: 'dynamo', from: 0, seconds: ms / 1000, ...one }))),
    crashed: () => site.until(() => hasCrashed, DAY),
    /** Waits until this many events are handled or dead. */
    settle: async (events = 1) => expect(await site.until(() => isSettled(events), DAY)).toBe(true),
    /** Ends the outages, and checks that these events are then handled once, in order, with no attempt used up. */
    expectRecovery: async (...names: readonly string[]) => {
      site.stopFaults()
      await site.until(() => isSettled(names.length), DAY)
      expect(site.violations).toEqual([])
      expect(seen).toMatchObject({ attempts: 0, deadLetters: 0 })
      expect(site.deadLetters.depth().visible).toBe(0)

      const effects = site.effects.map((effect) => effect.replace('h ', ''))
      expect(effects.toSorted()).toEqual(names.toSorted())
      const isInGroup = (name: string) => name.startsWith('g')
      expect(effects.filter(isInGroup)).toEqual(names.filter(isInGroup))
    },
  }
}

export const never = () => new Promise<never>(() => {})
