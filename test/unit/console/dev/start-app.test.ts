import childProcess, { ChildProcess } from 'node:child_process'
import { expect, it, onTestFinished, vi } from 'vitest'
import { startApp } from '../../../../src/console/dev/start-app.ts'
import { createManualClock } from '../../../../src/testing/clocks.ts'

function spawned(platform: NodeJS.Platform, command: readonly string[]) {
  onTestFinished(() => void vi.restoreAllMocks())
  vi.spyOn(process, 'platform', 'get').mockReturnValue(platform)
  const spawn = vi.spyOn(childProcess, 'spawn').mockReturnValue(new ChildProcess())
  startApp(command, {}, createManualClock(), expect.fail)
  return spawn.mock.calls.map(([file, args, { shell = false }]) => ({ command: [file, ...args], shell }))
}

it.each(['win32', 'linux'] as const)("`dev` passes the app's arguments as they were typed on %s", (platform) => {
  const command = [process.execPath, '-e', "require('./shop').placeOrder({ id: '17' })", '', 'a "b" & %PATH% $HOME']
  expect(spawned(platform, command)).toEqual([{ command, shell: false }])
})

it.each([
  ['linux', ['npm start']],
  ['win32', ['npm start']],
  ['win32', ['npm run', 'dev']],
  ['win32', ['tsc', '&&', 'npm', 'start']],
  ['win32', ['start', 'app.cmd']],
] as const)('on %s, `dev` lets the shell run %j', (platform, command) => {
  expect(spawned(platform, command)).toEqual([{ command: [command.join(' ')], shell: true }])
})

it('`dev` continues if an argument cannot be passed to the app', () => {
  const print = vi.fn()
  startApp([process.execPath, '\0'], {}, createManualClock(), print)()
  expect(print.mock.calls).toEqual([[expect.stringMatching(/did not start: .* Your handlers still run/)]])
})
