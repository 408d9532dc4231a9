import { execFileSync } from 'node:child_process'
import { mkdtempSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, inject, it } from 'vitest'

// cross-spawn reads the platform when it is loaded, so this needs a process of its own.
const AS_ON_WINDOWS = `
import childProcess from 'node:child_process'
Object.defineProperty(process, 'platform', { value: 'win32' })
childProcess.spawn = (file, args) => {
  console.log([file, args.at(-1)].join(' '))
  return new childProcess.ChildProcess()
}
const { startApp } = await import(${JSON.stringify(new URL('../../../src/console/dev/start-app.ts', import.meta.url))})
startApp(process.argv.slice(1), {}, {}, console.log)`

it.each(['name', 'path'])('on Windows, `dev` quotes the arguments of a batch file that is given by its %s', (by) => {
  const folder = mkdtempSync(join(inject('testFiles'), 'Program Files '))
  const npx = join(folder, 'npx')
  writeFileSync(`${npx}.cmd`, '')
  const command = [by === 'name' ? 'npx' : npx, 'tsx', '-e', "placeOrder({ id: '17' }) && 1"]
  const printed = execFileSync(process.execPath, ['--input-type=module', '-e', AS_ON_WINDOWS, ...command], {
    env: { PATH: folder, PATHEXT: '.cmd' },
    encoding: 'utf8',
  })
  expect(printed).toBe(`cmd.exe ""${npx}.cmd" "tsx" "-e" "placeOrder({ id: '17' }) && 1""\n`)
})
