import { expect, expectTypeOf, it } from 'vitest'
import { type OutboxSystem, type ReplayOptions, replay, type ScanEstimate } from '../../../src/ops/index.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'

const COPY = { by: 'ann', handle: () => {} }

it('a replay of a whole source without `onEstimate` does not compile, and throws in JavaScript', async () => {
  const { system } = openWiredShop()
  const options = { ...COPY, source: 'shop' }
  // @ts-expect-error: no `onEstimate`
  await expect(replay(system, options)).rejects.toMatchObject({ code: 'INVALID_USE' })
  // @ts-expect-error: a period is scanned too
  await expect(replay(system, { by: 'ann', source: 'shop', from: 1, handle: ({ id }) => id })).rejects.toThrow('Set `')
  // @ts-expect-error: a misspelled option
  await expect(replay(system, { ...COPY, source: 'shop', group: 'g', dryrun: true })).rejects.toThrow('not an option')
})

it('a replay compiles if its options have, or may have, a group, named events or `onEstimate`', async () => {
  const { system } = openWiredShop()
  const declared: ReplayOptions = { ...COPY, source: 'shop', group: 'g' }
  const asAnn = (to: OutboxSystem, options: Omit<ReplayOptions, 'by'>) => replay(to, { ...options, by: 'ann' })
  const either = (selection: { source: string; group: string } | { events: { id: string }[] }) =>
    replay(system, { ...COPY, ...selection })

  const results = [
    await replay(system, { ...COPY, source: 'shop', group: 'g' }),
    await replay(system, { ...COPY, events: [{ source: 'shop', key: 'k' }] }),
    await replay(system, {
      ...COPY,
      source: 'shop',
      onEstimate: (estimate) => {
        expectTypeOf(estimate).toEqualTypeOf<ScanEstimate>()
        return true
      },
    }),
    await replay(system, declared),
    await asAnn(system, declared),
    await either({ source: 'shop', group: 'g' }),
  ]
  expect(results.map(({ replayed }) => replayed)).toEqual([0, 0, 0, 0, 0, 0])
})
