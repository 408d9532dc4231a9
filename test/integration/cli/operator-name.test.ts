import { execFile } from 'node:child_process'
import { syncBuiltinESMExports } from 'node:module'
import os from 'node:os'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { afterAll, expect, it, onTestFinished, vi } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { readStatus } from '../../../src/ops/index.ts'
import { EXIT, runCommand } from '../../support/command-line.ts'
import { startDynamo } from '../../support/services/dynamo.ts'
import { startSystemWithCli } from '../../support/setups/system-with-cli.ts'

const dynamo = await startDynamo()
afterAll(dynamo.stop)

/** Without a name, `userInfo` throws as it does for a user id that `/etc/passwd` lacks. */
function logInAs(username: string | undefined): void {
  const spy = vi.spyOn(os, 'userInfo').mockImplementation(() => {
    if (username !== undefined) return { username } as never
    throw Object.assign(new Error('uv_os_get_passwd returned ENOENT'), { name: 'SystemError' })
  })
  syncBuiltinESMExports()
  onTestFinished(() => {
    spy.mockRestore()
    syncBuiltinESMExports()
  })
}

it.each([
  { user: 'ann', variable: 'bob', flags: ['--by', 'eve'], by: 'eve' },
  { user: 'ann', variable: 'bob', flags: ['--by', ''], by: 'bob' },
  { user: 'ann', variable: '', flags: [], by: 'ann' },
  { user: undefined, variable: 'bob', flags: [], by: 'bob' },
  { user: undefined, variable: undefined, flags: [], by: 'unknown' },
])('records $by for the user $user, DYNAMODB_OUTBOX_BY=$variable and $flags', async ({ user, variable, flags, by }) => {
  const { system, where } = await startSystemWithCli(dynamo.client, { shop: { handlers: [on('a', 'pay', () => {})] } })
  const env = variable === undefined ? {} : { DYNAMODB_OUTBOX_BY: variable }
  logInAs(user)

  for (const line of ['redrive --all --yes', 'pause shop --yes'])
    expect(await runCommand([...line.split(' '), ...flags, ...where], env)).toMatchObject({ code: EXIT.ok })
  expect((await readStatus(system)).pauses).toMatchObject([{ operator: { by } }])
})

/** The SDK keeps its own reference to `homedir`, so this has to run before it loads. */
const WITHOUT_PASSWD_ENTRY = `
  import { syncBuiltinESMExports } from 'node:module';
  import os from 'node:os';
  os.userInfo = () => { throw new Error('no entry') };
  os.homedir = () => process.env.HOME ?? os.userInfo().homedir;
  syncBuiltinESMExports();`

it('works in a container whose user has no entry in /etc/passwd, and so the home /', async () => {
  const { where } = await startSystemWithCli(dynamo.client, { shop: { handlers: [on('a', 'pay', () => {})] } })
  const bin = fileURLToPath(new URL('../../../src/cli/bin.ts', import.meta.url))
  const preload = `data:text/javascript,${encodeURIComponent(WITHOUT_PASSWD_ENTRY)}`
  const argv = ['--import', preload, bin, 'redrive', '--all', ...where]

  const { stdout } = await promisify(execFile)(process.execPath, argv, { env: { ...process.env, HOME: '/' } })
  expect(stdout).toContain('0 dead letters would be redriven')
})
