import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { readHealth } from '../../../../src/console/views/health.ts'
import { readStatus } from '../../../../src/ops/index.ts'
import { checkSystem } from '../../../../src/ops/system.ts'
import { connectCommand, runCommand } from '../../../support/command-line.ts'
import { startTablesAndQueues, type TablesAndQueues } from '../../../support/setups/tables-and-queues.ts'
import { openWiredShop } from '../../../support/setups/wired-shop.ts'

const NAMES_FLAG = /the sweeper has never run.* --worker-source/
const LACKS_FLAG = { kind: 'no-sweeper', text: expect.not.stringContaining('--worker-source') }

let world: TablesAndQueues
beforeAll(async () => {
  world = await startTablesAndQueues()
})
afterAll(() => {
  vi.unstubAllEnvs()
  return world.aws.stop()
})

describe('without a sweeper, consumers and unsent rows, as with idle workers', () => {
  it('the command names --worker-source, and that flag ends the problem', async () => {
    const where = await connectCommand({ ...world.system, consumers: [] })

    const { code, out } = await runCommand(['status', ...where])
    expect(code).toBe(1)
    expect(out.replace(/\s+/g, ' ')).toMatch(NAMES_FLAG)

    expect(await runCommand(['status', ...where, '--worker-source', 'shop'])).toMatchObject({ code: 0 })
  })

  it('the library and the console name it too', async () => {
    const system = checkSystem('test', { ...world.system, consumers: [] })
    const named = [{ text: expect.stringMatching(NAMES_FLAG) }]

    expect((await readStatus(system)).concerns).toMatchObject(named)
    expect((await readHealth(system, undefined)).causes).toMatchObject(named)
  })
})

describe('`status` does not name --worker-source for a missing sweeper', () => {
  it('if there is a consumer', async () => {
    expect((await readStatus(world.system)).concerns).toMatchObject([LACKS_FLAG])
  })

  it('if a row waits for the relay', async () => {
    const shop = openWiredShop()
    await shop.write({ key: 'pending' })

    expect((await readStatus({ ...shop.direct, consumers: [] })).concerns).toMatchObject([LACKS_FLAG])
  })
})
