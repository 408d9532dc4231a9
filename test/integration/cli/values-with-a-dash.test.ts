import { afterAll, beforeAll, expect, it, vi } from 'vitest'
import { connectCommand, EXIT, runCommand } from '../../support/command-line.ts'
import { relayedRow, unorderedRow } from '../../support/outbox-rows.ts'
import { startTablesAndQueues, type TablesAndQueues } from '../../support/setups/tables-and-queues.ts'

let world: TablesAndQueues
let where: readonly string[]
beforeAll(async () => {
  world = await startTablesAndQueues()
  where = await connectCommand(world.system)
})
afterAll(() => {
  vi.unstubAllEnvs()
  return world.aws.stop()
})

it.each(['-Vq3x', '-V', '--version', '-hq3x', '-h', '--help', '--'])(
  '`forget --key %s` erases the event',
  async (key) => {
    await world.putRow(relayedRow(unorderedRow(key, { source: 'shop' })))
    await runCommand(['forget', 'shop', '--key', key, '--reason', key, '--undelivered', '--yes', ...where])
    const { out } = await runCommand(['show', ...where, '--json', '--', 'shop', key])
    expect(JSON.parse(out)).toHaveProperty('row.forgotten')
  },
)

it.each(['show shop -Vq3x', 'replay shop a -Vq3x --handler h --yes', 'redrive --handler a -Vq3x --yes'])(
  '`%s` fails instead of printing the version',
  async (line) => {
    expect(await runCommand([...line.split(' '), ...where])).toMatchObject({
      code: EXIT.refused,
      err: expect.stringContaining("unknown option '-Vq3x'"),
    })
  },
)

it.each([
  ['dev missing.ts -- node -V', 'There is no file missing.ts'],
  ['dev missing.ts --typo -- node --version', "unknown option '--typo'"],
])('`%s` leaves the version flag to the app', async (line, message) => {
  expect((await runCommand(line.split(' '))).err).toContain(message)
})

it.each(['-V', '-V status', 'status --version', 'status --json -V', 'forget --version', 'dev -V', 'help --version'])(
  '`%s` prints the version',
  async (line) => {
    expect(await runCommand(line.split(' '))).toEqual({ code: EXIT.ok, out: '1.2.3\n', err: '' })
  },
)

it.each([
  ['-late', ' before the separator `--`'],
  ['late', ''],
])('the dry run of `forget` for the key %s says where to add --yes', async (key, place) => {
  await world.putRow(relayedRow(unorderedRow(key, { source: 'shop' })))
  const { out } = await runCommand(['forget', ...where, '--reason=asked', '--undelivered', '--', 'shop', key])
  expect(out).toContain(`Add --yes${place} to do it.`)
})
