import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, afterEach, describe, expect, it } from 'vitest'
import { scaledClock } from '../../../src/testing/clocks.ts'
import { createFunction, type LocalFunction } from '../../../src/testing/lambda/function.ts'
import { processFunction } from '../../../src/testing/lambda/process-function.ts'
import { waitFor } from '../../../src/testing/wait.ts'

const module = new URL('./fixtures/handlers.ts', import.meta.url)
const scale = { speed: 10, origin: Date.now() }
const clock = scaledClock(scale)
const folder = mkdtempSync(join(tmpdir(), 'process-function-'))
const started: LocalFunction<object>[] = []

afterEach(() => Promise.all(started.splice(0).map((target) => target.stop())))
afterAll(() => rmSync(folder, { recursive: true }))

function start(name: string, timeoutMs = 300_000) {
  const code = processFunction({ module, export: name, env: { NOTE: 'added' } })
  const runner = code.createRunner(scale, { NOTE: 'below', LOCAL_AWS: '{}' })
  const target = createFunction<object>({ name, timeoutMs }, { clock, runner })
  started.push(target)
  return { code, target }
}

/** Invokes the `whoami` fixture, and returns its response. */
async function ask(target: LocalFunction<object>) {
  const outcome = await target.invoke({})
  expect(outcome.status).toBe('ok')
  return (outcome as { response: { pid: number; left: number; name: string; rerun: string } }).response
}

/** Waits until the `hang` fixture has written its process id to the file `rerun`, and returns that id. */
async function begun(rerun: string): Promise<number> {
  // Keep waiting if the file exists but the process id has not been written yet.
  return waitFor(() => existsSync(rerun) && (Number(readFileSync(rerun, 'utf8')) || false))
}

function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch {
    return false
  }
}

describe("the test kit's Lambda emulation (`processFunction`)", () => {
  it('runs the handler in a child process with the configured environment and timeout', async () => {
    const { pid, left, ...rest } = await ask(start('whoami', 60_000).target)
    expect(rest).toEqual({ name: 'whoami', rerun: 'added' })
    expect(pid).not.toBe(process.pid)
    // Process startup must not count toward the timeout. It takes over 100 ms, which would be over 1,000 ms on this
    // accelerated clock.
    expect(left).toBeGreaterThan(59_000)
    expect(left).toBeLessThan(60_000)
  })

  it('reuses an idle child process, and starts a second one only if the first is busy', async () => {
    const { target } = start('whoami')
    const { pid } = await ask(target)
    expect((await ask(target)).pid).toBe(pid)
    const [one, other] = await Promise.all([ask(target), ask(target)])
    expect(one.pid).not.toBe(other.pid)
  })

  it('reports an error if the handler throws or is not exported', async () => {
    const error = { name: 'RangeError', message: 'not today' }
    expect(await start('fail').target.invoke({})).toMatchObject({ status: 'error', error })
    const missing = { name: 'TypeError', message: expect.stringContaining('such as: export const nothing =') }
    expect(await start('nothing').target.invoke({})).toMatchObject({ status: 'error', error: missing })
  })

  it('reports an error for each invocation whose process exits', async () => {
    const { target } = start('exit')
    const error = { code: 'UNAVAILABLE', details: { reason: 'exit code 3' } }
    for (let times = 0; times < 2; times += 1) expect(await target.invoke({})).toMatchObject({ status: 'error', error })
  })

  it('can kill a process during an invocation', async () => {
    const rerun = join(folder, 'killed')
    const { code, target } = start('hang')
    const running = target.invoke({ rerun })
    const pid = await begun(rerun)
    expect(code.running()).toEqual([pid])
    expect(code.kill()).toBe(1)
    expect(await running).toMatchObject({ status: 'error', error: { details: { reason: 'SIGKILL' } } })
    expect(isAlive(pid)).toBe(false)
    expect(code.kill()).toBe(0)
  })

  it('kills the child process when the function times out', async () => {
    const { code, target } = start('hang', 10_000)
    const rerun = join(folder, 'timeout')
    const running = target.invoke({ rerun })
    const pid = await begun(rerun)
    expect(code.running()).toEqual([pid])
    expect(await running).toEqual({ status: 'timeout' })
    await waitFor(() => !isAlive(pid))
  })

  it('ends the child process when the parent process is killed', async () => {
    const rerun = join(folder, 'orphan')
    const script = `
      const { processFunction } = await import(${JSON.stringify(new URL('../../../src/testing/lambda/process-function.ts', import.meta.url).href)})
      const runner = processFunction({ module: ${JSON.stringify(module.href)}, export: 'hang' }).createRunner({ speed: 1, origin: 0 }, {})
      const run = await runner.prepare()
      await run({ event: { rerun: ${JSON.stringify(rerun)} }, functionName: 'f', requestId: 'r', deadline: 0, ended: new AbortController().signal })
    `
    const parent = spawn(process.execPath, ['--input-type=module', '-e', script], { stdio: 'inherit' })
    const pid = await begun(rerun)
    parent.kill('SIGKILL')
    await once(parent, 'exit')
    await waitFor(() => !isAlive(pid))
  })
})
