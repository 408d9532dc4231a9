import { expect, it } from 'vitest'
import { discard, forget, pause, redrive, replay, resume, showEvent, showGroup } from '../../../src/ops/index.ts'
import { openWiredShop, WHY } from '../../support/setups/wired-shop.ts'

const ALL = { ...WHY, select: { all: true } } as const
const KEY = { source: 'shop', key: '1' }
const GROUP = { source: 'shop', group: 'g' }

async function openRetrying() {
  const shop = openWiredShop({ handler: { maxAttempts: 5 } })
  await shop.order([1], 'g')
  return shop
}

it.each(['false', 'true', '--dry-run', 0, 1, null, {}])('boolean options reject the value %j', async (value) => {
  const { system, rows } = await openRetrying()
  const before = JSON.stringify(rows.items())
  const calls: [string, (option: object) => Promise<unknown>][] = [
    ['retrying parked dryRun', (option) => discard(system, { ...ALL, ...option })],
    ['dryRun', (option) => redrive(system, { ...ALL, ...option })],
    ['dryRun', (option) => pause(system, { ...WHY, name: 'c', ...option })],
    ['dryRun', (option) => resume(system, { name: 'c', ...option })],
    ['undelivered related dryRun listEvents scanLedgers', (option) => forget(system, KEY, { ...WHY, ...option })],
    [
      'missing withEvents withDiscarded dryRun again',
      (option) => replay(system, { ...WHY, ...GROUP, handlers: ['c/pay'], ...option }),
    ],
    ['data scanLedgers', (option) => showEvent(system, KEY, option)],
    ['data scanLedgers', (option) => showGroup(system, GROUP, option)],
  ]
  for (const [names, call] of calls)
    for (const name of names.split(' '))
      await expect(call({ [name]: value })).rejects.toThrow(`${name} must be true or false`)
  expect(JSON.stringify(rows.items())).toBe(before)
})
