import { expect } from 'vitest'
import type { Run, WiredShop } from './wired-shop.ts'

type Sent = { readonly group: string; readonly at: number; handledAt: number }

/** Writes events to a shop at random times, and notes when `handle` has finished each. */
export function createTraffic(shop: WiredShop, handle: (run: Run) => unknown = () => {}) {
  const { clock } = shop
  const events: Sent[] = []
  const handled: Sent[] = []
  let at = clock.now()
  shop.handle = async (run) => {
    await handle(run)
    const event = events[Number(run.event.key)] as Sent
    event.handledAt = clock.now()
    handled.push(event)
  }
  return {
    /** About every `gapMs` until `end`, one of the groups gets one or two events. `pass` lets the time between pass. */
    writeUntil: async (end: number, gapMs: number, groups: readonly string[], pass = shop.run): Promise<void> => {
      while (at < end) {
        const group = groups[Math.floor(clock.random() * groups.length)] ?? ''
        for (let left = clock.random() < 0.5 ? 1 : 2; left > 0; left -= 1) {
          await shop.write({ key: String(events.length), group })
          events.push({ group, at, handledAt: Number.POSITIVE_INFINITY })
        }
        at += Math.ceil((0.5 + clock.random()) * gapMs)
        await pass(Math.max(0, at - clock.now()))
      }
    },
    /** Expects that each event was handled once and in order. Returns those that took over a second. */
    lateEvents: (): readonly Sent[] => {
      const byGroup = (some: Sent[]) =>
        Object.groupBy(
          some.map((one) => events.indexOf(one)),
          (n) => events[n]?.group ?? '',
        )
      expect(byGroup(handled)).toEqual(byGroup(events))
      return events.filter((event) => event.handledAt - event.at > 1000)
    },
  }
}
