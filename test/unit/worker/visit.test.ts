import { expect, it } from 'vitest'
import type { PendingRow } from '../../../src/table/read-row.ts'
import { decideWait } from '../../../src/worker/decide.ts'
import { openTable, type TableOptions } from '../../../src/worker/table.ts'
import type { RowResult } from '../../../src/worker/visit.ts'
import { asks, readsIndex, refused } from '../../support/faults/wire.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'
import { upTo } from '../../support/up-to.ts'

const ACCEPTED = { status: 'accepted' } as const
const WAITS = { status: 'waits', isStall: false } as const
const STALLS = { status: 'waits', isStall: true } as const

type Plan = { readonly rows: number; readonly result?: RowResult; readonly waitMs?: number }

it.each<[string, string, Plan]>([
  ['drops', 'a group that is finished', { rows: 2, result: ACCEPTED }],
  ['keeps', 'a group whose time slice has ended', { rows: 30, result: ACCEPTED }],
  ['keeps', 'a group that waits for a lease', { rows: 2, result: WAITS, waitMs: 60_000 }],
  ['drops', 'a group that waits long', { rows: 2, result: WAITS, waitMs: 200_000 }],
  ['keeps', 'a group that cannot be read', { rows: 2 }],
  ['drops', 'an ungrouped row that waits', { rows: 1, result: WAITS, waitMs: 60_000 }],
  ['keeps', 'an ungrouped row that stalls', { rows: 1, result: STALLS }],
  ['keeps', 'an ungrouped row that cannot be read', { rows: 1 }],
])('after a visit, a process %s the entry that reading ahead has found for %s', async (verb, _, plan) => {
  const { rows, result, waitMs } = plan
  const kit = openWiredWorkers()
  await kit.write(...upTo(rows).map((data) => ({ data, ...(rows > 1 && { group: 'g' }) })))
  const table = openTable(kit.wired() as TableOptions)
  const run = await table.begin(() => false)
  const [work] = (await table.poller.poll(run, false)).work
  if (work === undefined) throw new Error('no work')
  table.schedule.keep(work[0])
  if (result === undefined) kit.wire.once(asks('', '#shop/'), refused())

  const { ended } = table.beginVisit(run, work, {
    isWanted: () => true,
    handle: async (row) => {
      const now = kit.clock.now()
      if (waitMs) await table.schedule.wait(row, decideWait({ row, now, isOwner: false }, now + waitMs))
      return result ?? ACCEPTED
    },
  })
  await kit.answered(ended)
  await kit.pass(5000)
  kit.wire.always(readsIndex, async () => ({ Items: [] }))
  expect((await table.poller.poll(run, false)).work).toHaveLength(verb === 'keeps' ? 1 : 0)
})

async function openGroup(rows: number) {
  const kit = openWiredWorkers()
  for (const _ of upTo(rows / 10)) await kit.write(...upTo(10).map(() => ({ group: 'g' })))
  const table = openTable(kit.wired() as TableOptions)
  const run = await table.begin(() => false)
  const [work] = (await table.poller.poll(run, false)).work
  if (work === undefined) throw new Error('no work')
  const visit = (handle: (row: PendingRow) => Promise<RowResult>): Promise<void> =>
    kit.answered(table.beginVisit(run, work, { isWanted: () => false, handle }).ended)
  return { ...kit, schedule: table.schedule, work, visit }
}

it('the kept entry of a group moves on to the row that a visit has reached', async () => {
  const { schedule, work, visit } = await openGroup(10)
  schedule.keep(work[0])
  const seen: string[] = []
  await visit(async ({ sk }) => (seen.push(sk) < 7 ? ACCEPTED : WAITS))
  expect(schedule.keptEntries().map(({ sk }) => seen.indexOf(sk))).toEqual([6])
})

it('a visit of a long group does not start over while its rows cannot be marked', async () => {
  const { wire, visit } = await openGroup(260)
  wire.always(({ action }) => action !== 'Query', refused('AccessDeniedException'))
  const seen: string[] = []
  await visit(async ({ sk }) => (seen.push(sk) < 300 ? ACCEPTED : WAITS))
  expect(seen).toHaveLength(250)
})

it('a short wait is written at once if the process already remembers 1,000 of them', async () => {
  const { clock, wire, schedule, visit } = await openGroup(10)
  const wait = { ...WAITS, due: clock.now() + 1000, write: 'at-shutdown' } as const
  await visit(async (row) => {
    for (const n of upTo(1000)) await schedule.wait({ ...row, pk: `G#shop/other${n}` }, wait)
    await schedule.wait(row, wait)
    return WAITS
  })
  expect(schedule.keptEntries().length).toEqual(1000)
  expect(wire.requests.filter(asks('UpdateItem')).length).toEqual(1)
})
