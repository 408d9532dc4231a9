import { expect, it, onTestFinished, vi } from 'vitest'
import { findSystem } from '../../../src/cli/find-system.ts'
import type { Io } from '../../../src/cli/io.ts'
import { resetCommand } from '../../support/command-line.ts'
import { serveParameters } from '../../support/setups/system-with-cli.ts'

const NESTED = 'shop-Outbox-1A2B3C4D5E6F7'
const PROD = 'shop-prod-Outbox-ZYXWVUTSRQPO'
const LOOKALIKES = [
  PROD,
  'shop-prod-outbox',
  'shop-outbox',
  'shop-Outbox-prod',
  'shop-Outbox-A-Outbox-B',
  `my-${NESTED}`,
]

/** Returns the stack whose outbox `--system` selects. */
async function select(system: string, stacks: readonly string[]): Promise<string | undefined> {
  onTestFinished(() => void vi.unstubAllEnvs())
  for (const name of ['AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY']) vi.stubEnv(name, 'test')
  const outbox = { kind: 'outbox', relay: 'relay', sweeper: 'sweeper' }
  await serveParameters(
    Object.fromEntries(stacks.map((stack) => [`${stack}/Outbox`, { ...outbox, outboxTable: stack }])),
  )
  resetCommand()
  return (await findSystem({ system, region: 'us-east-1' }, { env: {} } as Io, 'read')).system.outboxTable
}

it.each([
  ['shop', NESTED],
  ['shop-prod', PROD],
  [NESTED, NESTED],
])('--system %s finds the nested stack %s', async (system, stack) => {
  expect(await select(system, [...LOOKALIKES, NESTED])).toBe(stack)
})

it('an exact name wins over a nested stack', async () => {
  expect(await select('shop', [NESTED, 'shop'])).toBe('shop')
})

it('a stack with a similar name is never selected', async () => {
  await expect(select('shop', LOOKALIKES)).rejects.toThrow('There is no outbox shop ')
})

it('the user must choose between two nested stacks of one parent', async () => {
  await expect(select('shop', [NESTED, 'shop-Outbox-7F6E5D4C3B2A1'])).rejects.toThrow('several outboxes')
})
