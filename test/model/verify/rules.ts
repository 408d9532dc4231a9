import { expect } from 'vitest'
import type { VerifyResult } from '../../../src/ops/index.ts'
import type { World } from './world.ts'

/** What `dead-letters` lists, by event and handler. */
export type Letters = ReadonlyMap<string, ReadonlyMap<string, 'rests' | 'expects a message'>>

export function checkNoFalseReport(
  { entryOf, wasRolledBack }: World,
  { events }: VerifyResult,
  letters: Letters,
): void {
  for (const { id, handlers } of events) {
    const entry = entryOf(id)
    const listed = letters.get(id)
    const names = handlers.map((handler) => handler.slice('c/'.length))
    const missed = names.filter((name) => wasRolledBack(name, entry))
    const isHarmed = entry.wasPurged || entry.versions.size > 1 || listed !== undefined || missed.length > 0
    expect(isHarmed, `${id} is reported, but nothing has happened to it`).toBe(true)
    for (const name of names) {
      const outcome = entry.outcomes.get(name)
      const isOpen = listed?.has(name) ? listed.get(name) !== 'rests' : outcome === undefined || outcome === 'waits'
      expect(isOpen, `${name} of ${id} is reported, but has ended: ${outcome}`).toBe(true)
      const mayOwe = entry.asked.has(name) || entry.owed.size === 0 || missed.includes(name)
      expect(mayOwe, `${name} of ${id} is reported, but no version with it has seen the event`).toBe(true)
    }
  }
}

/** For an empty queue. A version without a handler passes it by unreported: the design admits that, as `skipped`. */
export function checkNoMissedLoss({ record }: World, { events }: VerifyResult, letters: Letters): void {
  for (const { id, outcomes, owed } of record.values()) {
    const listed = letters.get(id) ?? new Map()
    const reported = events.find((event) => event.id === id)?.handlers
    if (outcomes.size + listed.size === 0) expect(reported, `no handler has seen ${id}`).toBeDefined()
    // A dead letter without a handler stands for the whole message.
    const isWhole = listed.has('-') || outcomes.has('-')
    const waiting = [...outcomes].flatMap(([name, outcome]) => (outcome === 'waits' ? [name] : []))
    const unseen = [...owed].filter((name) => !outcomes.has(name))
    const lost = [
      ...(isWhole ? [] : [...waiting, ...unseen].filter((name) => !listed.has(name))),
      ...[...listed].flatMap(([name, state]) => (state === 'rests' ? [] : [name])),
    ]
    expect(reported ?? [], `the losses of ${id}`).toEqual(expect.arrayContaining(lost.map((name) => `c/${name}`)))
  }
}
