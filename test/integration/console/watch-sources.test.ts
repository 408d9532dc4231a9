import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, mkdirSync, mkdtempSync, rmdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, inject, it, onTestFinished } from 'vitest'
import { waitFor } from '../../../src/testing/wait.ts'

const source = (path: string): string => JSON.stringify(new URL(`../../../src/${path}`, import.meta.url))
// Root can read everything, so the watcher runs in a process that gives up that right.
const WATCH = `
import { watchSources } from ${source('console/dev/watch-sources.ts')}
if (process.getuid() === 0) process.setuid(65534)
watchSources(process.cwd(), { sleep: async () => {} }, console.log, () => console.log('reload'))`

it('`dev` warns once about unreadable folders, and keeps watching the others', async () => {
  const cwd = mkdtempSync(join(tmpdir(), 'watched-'))
  chmodSync(cwd, 0o755)
  const locked = ['pgdata', 'redis'].map((name) => join(cwd, name))
  for (const folder of locked) mkdirSync(folder, { mode: 0 })
  const child = spawn(process.execPath, ['--input-type=module', '-e', WATCH], { cwd })
  onTestFinished(() => {
    child.kill()
    for (const folder of locked) rmdirSync(folder)
    rmSync(cwd, { recursive: true })
  })
  let printed = ''
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (printed += text))
  // macOS watches a whole tree at once, so it may not notice such a folder.
  if (process.platform === 'linux') await waitFor(() => printed.includes('EACCES'))
  await waitFor(
    () => printed.includes('reload\n') || child.exitCode !== null || writeFileSync(join(cwd, 'shop.ts'), ''),
  )
  expect(printed).toMatch(/^(dev: some files cannot be watched\. .*(pgdata|redis).*\n)?(reload\n)+$/)
})

it('a stopped watcher polls no added file, so the process can exit', async () => {
  const cwd = mkdtempSync(join(inject('testFiles'), 'watched-'))
  const code = `
import { watchSources } from ${source('console/dev/watch-sources.ts')}
const watcher = watchSources(process.cwd(), { sleep: async () => {} }, console.log, console.log)
watcher.add(${JSON.stringify(`${cwd}-outside.ts`)})
await watcher.stop()`
  const child = spawn(process.execPath, ['--input-type=module', '-e', code], { cwd })
  onTestFinished(() => void child.kill())
  expect(await once(child, 'exit')).toEqual([0, null])
})
