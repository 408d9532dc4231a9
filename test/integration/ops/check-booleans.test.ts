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

const HARMLESS = ['dryRun', 'data', 'listEvents', 'scanLedgers']
const OFF = ['false', '0', 'no', ' OFF\r', '--dry-run=false', '--retrying=0', '--no-retrying']

it.each([...OFF, {}, 'null', 'undefined', '--dry-run'])(
  'destructive boolean options, such as `undelivered`, reject the value %j',
  async (value) => {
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
      for (const name of names.split(' ').filter((one) => OFF.includes(value as string) || !HARMLESS.includes(one)))
        await expect(call({ [name]: value })).rejects.toThrow(`${name} must be true or false`)
    expect(JSON.stringify(rows.items())).toBe(before)
  },
)

it.each([
  ['true', 1],
  ['TRUE', 1],
  ['on', 1],
  ['--retrying', 1],
  ['--retrying=true', 1],
  [1, 1],
  [0, 0],
  [null, 0],
])('a boolean option still accepts the non-boolean value %j, for backward compatibility', async (retrying, done) => {
  const { system } = await openRetrying()
  expect(await discard(system, { ...ALL, retrying: retrying as never })).toMatchObject({ done })
})

it.each<[label: string, given: unknown]>([
  ['the string "--dry-run"', '--dry-run'],
  ['the string "-n"', '-n'],
  ['an object', { name: 'ann' }],
  ['an array', ['--dry-run']],
  ['the number 2', 2],
])('harmless boolean options, such as `dryRun`, treat %s as true', async (_, given) => {
  const { system, rows } = await openRetrying()
  const [value, before] = [given as never, JSON.stringify(rows.items())]
  expect(await discard(system, { ...ALL, retrying: true, dryRun: value })).toMatchObject({ done: 0, planned: 1 })
  await pause(system, { ...WHY, name: 'c', dryRun: value })
  await forget(system, GROUP, { ...WHY, undelivered: true, dryRun: value, listEvents: value, scanLedgers: value })
  const flags = { withEvents: '--with-events', again: 'again' } as object
  await replay(system, { ...WHY, ...GROUP, handlers: ['c/pay'], ...flags, dryRun: value })
  expect(JSON.stringify(rows.items())).toBe(before)
  expect(await showGroup(system, GROUP, { data: value })).toEqual(await showGroup(system, GROUP, { data: true }))
})
