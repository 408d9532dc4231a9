import { afterAll, expect, it } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { EXIT, runCommand } from '../../support/command-line.ts'
import { startDynamo } from '../../support/services/dynamo.ts'
import { startSystemWithCli } from '../../support/setups/system-with-cli.ts'

const engine = await startDynamo()
afterAll(engine.stop)

/** Handles an event with this key, and returns the flags that name its system. */
async function handle(key: string): Promise<readonly string[]> {
  const world = await startSystemWithCli(engine.client, { shop: { handlers: [on('order.placed', 'pay', () => {})] } })
  await world.write({ key })
  await world.run()
  return world.where
}

it.each(['-Vq3x', '-V', '--version', '-hq3x', '-h', '--help', '--'])(
  '`forget --key %s` erases the event',
  async (key) => {
    const where = await handle(key)
    await runCommand(['forget', 'shop', '--key', key, '--reason', key, '--undelivered', '--yes', ...where])
    const { out } = await runCommand(['show', ...where, '--json', '--', 'shop', key])
    expect(JSON.parse(out)).toHaveProperty('row.forgotten')
  },
)

it.each(['show shop -Vq3x', 'replay shop a -Vq3x --handler h --yes', 'redrive --handler a -Vq3x --yes'])(
  '`%s` fails instead of printing the version',
  async (line) => {
    const where = await handle('a')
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
  const where = await handle(key)
  const { out } = await runCommand(['forget', ...where, '--reason=asked', '--undelivered', '--', 'shop', key])
  expect(out).toContain(`Add --yes${place} to do it.`)
})
