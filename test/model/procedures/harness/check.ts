import { expect } from 'vitest'
import { MINUTE } from '../../../support/durations.ts'
import type { Audit, Shop } from './shop.ts'

/** Repeats `status` until it lists no handler for which `isOpen` is true. */
export async function waitForStatus(
  shop: Shop,
  isOpen: (handler: { name: string; retrying: number; waiting: number; parked: number }) => boolean,
): Promise<void> {
  for (let tries = 0; tries < 5; tries++) {
    await shop.pass(3 * MINUTE, 1)
    if (!(await shop.json('status')).handlers.some(isOpen)) return
  }
  expect.unreachable('`status` still lists the handler')
}

/** The effects in a list of an audit, without their events. */
export function kindsOf(texts: Audit['twice'] = []): string[] {
  return [...new Set(texts.map((text) => text.replace(/ .*/, '')))].sort()
}
