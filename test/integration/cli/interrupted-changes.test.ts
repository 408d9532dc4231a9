import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { SendMessageBatchCommand } from '@aws-sdk/client-sqs'
import { afterAll, beforeAll, describe, expect, inject, it, onTestFinished, vi } from 'vitest'
import { permanentError } from '../../../src/base/errors.ts'
import { currentDeadline } from '../../../src/cli/client-settings.ts'
import { on } from '../../../src/consumer/index.ts'
import { discard, listDeadLetters, readStatus, verify } from '../../../src/ops/index.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { EXIT, type Ran, runCommand } from '../../support/command-line.ts'
import { type Fate, openGate } from '../../support/faults/slow-aws.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'
import { startSystemWithCli } from '../../support/setups/system-with-cli.ts'

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

const BIN = join(import.meta.dirname, '../../../src/cli/bin.ts')
const TICK_MS = 250

/** The CLI counts its time in ticks. Here the test sends them, so that the machine's speed does not matter. */
const MANUAL_TICKS = `const [start, stop] = [setInterval, clearInterval]
  const calls = new Map()
  globalThis.setInterval = (call, ms) => {
    if (ms !== ${TICK_MS}) return start(call, ms)
    const timer = start(() => {}, 1e6)
    return calls.set(timer, call), timer
  }
  globalThis.clearInterval = (timer) => (calls.delete(timer), stop(timer))
  process.on('message', (ticks) => {
    while (ticks-- > 0) for (const call of [...calls.values()]) call()
    process.send('done')
  })`

/** As under `npx`. The time in which the CLI expects npm's echo of a signal ends with the next tick. */
const UNDER_NPX = `process.env.npm_lifecycle_script = 'dynamodb-outbox'
  const later = setTimeout
  globalThis.setTimeout = (call, ms, ...args) => ms === 400 ? process.prependOnceListener('message', call) : later(call, ms, ...args)`

function start(argv: readonly string[], setup = '') {
  const preload = `data:text/javascript,${encodeURIComponent(`${MANUAL_TICKS};${setup}`)}`
  const child = spawn(process.execPath, ['--import', preload, BIN, ...argv], {
    env: { ...process.env, NODE_COMPILE_CACHE: join(inject('testFiles'), 'exit-compiled') },
    stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
  }).setMaxListeners(0)
  onTestFinished(() => void child.kill('SIGKILL'))
  const seen = { out: '', err: '', ms: 0 }
  child.stdout?.on('data', (text) => (seen.out += text))
  child.stderr?.on('data', (text) => (seen.err += text))
  const ended = once(child, 'close').then(([code, signal]) => ({ ...seen, code, signal }))
  const says = (text: string) => waitFor(() => seen.err.includes(text), { timeoutMs: 120_000 })
  let interrupted: Promise<unknown> | undefined
  return {
    child,
    seen,
    ended,
    says,
    isInterrupted: () => interrupted !== undefined,
    /** Presses Ctrl-C, but only once. */
    interrupt: () => {
      if (interrupted === undefined) child.kill('SIGINT')
      interrupted ??= says('Stopping')
      return interrupted
    },
    pass: async (ms: number): Promise<void> => {
      seen.ms += ms
      child.send(ms / TICK_MS, () => {})
      await Promise.race([once(child, 'message'), ended])
    },
  }
}

/** Each group is held by a dead letter, and has one parked event. The handler is fixed by now. */
async function openHeld(groups: number) {
  const handled: unknown[] = []
  let isFixed = false
  const pay = ({ key }: { readonly key?: string }): void => {
    if (key?.startsWith('dead') && !isFixed) throw permanentError('refused')
    handled.push(key)
  }
  const world = await startSystemWithCli(engine.client, {
    shop: { handlers: [on('order.placed', 'pay', pay, { onDeadLetter: 'hold' })] },
  })
  for (let n = 0; n < groups; n++)
    for (const key of [`dead-${n}`, `next-${n}`]) await world.write({ key, group: `g${n}` })
  await world.run()
  isFixed = true
  const gate = await openGate()
  const where = world.where.map((flag) => flag.replaceAll(world.sqsEndpoint, process.env['AWS_ENDPOINT_URL_SQS'] ?? ''))
  const argv = (line: string) => [...line.split(' '), '--yes', ...where]
  const run = async () => world.run().then(() => handled)
  return { ...world, gate, argv, run }
}

const DISCARD = 'discard --all --reason test --json'
const WRITE = /^(Put|Update|Delete|TransactWrite|BatchWrite|Send|(Batch)?Execute)/
const PARKED = 'parked behind a dead letter of its group'

describe('Ctrl-C during `discard`', () => {
  it('resumes all groups, even if that takes more than ten seconds', async () => {
    const { gate, argv, run } = await openHeld(48)
    const cli = start(argv(DISCARD))
    // Time passes only while all eight concurrent sends wait here, so that a slow engine cannot make a request time out.
    const waiting: ((fate: Fate) => void)[] = []
    gate.decide = async (action) => {
      if (action !== 'SendMessageBatch') return 'answered'
      if (waiting.length < 7) return new Promise<Fate>((resolve) => waiting.push(resolve))
      await cli.interrupt()
      await cli.pass(2000)
      for (const release of waiting.splice(0)) release('answered')
      return 'answered'
    }
    const { code, out, err, ms } = await cli.ended
    expect(code).toEqual(EXIT.interrupted)
    expect(ms).toEqual(12_000)
    expect(err).toContain('48 held groups remain')
    expect(JSON.parse(out)).toMatchObject({ done: 48, woken: 48, aborted: true })
    expect(await run()).toHaveLength(48)
  })

  it('ends at a second Ctrl-C, and has printed a command that only resumes the groups', async () => {
    const { gate, argv, run } = await openHeld(12)
    const cli = start(argv(DISCARD))
    gate.decide = (action) => (action === 'DeleteMessageBatch' ? cli.interrupt().then(() => 'silent') : 'answered')
    await cli.says(`redrive --handler shop/pay --failure '${PARKED}'`)
    cli.child.kill('SIGINT')
    expect(await cli.ended).toMatchObject({ signal: 'SIGINT', err: expect.stringContaining('10 held groups remain') })
    gate.decide = () => 'answered'
    await runCommand([...argv('redrive --handler shop/pay'), '--failure', PARKED])
    expect(await run()).toEqual(Array(10).fill(expect.stringContaining('next')))
  })

  it('survives the echo that npx forwards, but not a later Ctrl-C', async () => {
    const { gate, argv } = await openHeld(1)
    const cli = start(argv(DISCARD), UNDER_NPX)
    gate.decide = (action) => (action === 'SendMessageBatch' ? cli.interrupt().then(() => 'silent') : 'answered')
    await cli.says('Stopping')
    cli.child.kill('SIGINT')
    await cli.pass(TICK_MS)
    expect(cli.child.signalCode).toBeNull()
    cli.child.kill('SIGINT')
    expect(await cli.ended).toMatchObject({ signal: 'SIGINT' })
  })

  it('resumes the groups although it has closed the pipe', async () => {
    const { gate, argv, run } = await openHeld(3)
    const { child, ended } = start(argv(DISCARD))
    gate.decide = (action) => {
      if (action !== 'DeleteMessageBatch') return 'answered'
      child.stdout?.destroy()
      child.stderr?.destroy()
      child.kill('SIGINT')
      return 'answered'
    }
    expect(await ended).toMatchObject({ code: EXIT.interrupted })
    expect(await run()).toHaveLength(3)
  })

  it('does not resume parked events that it should have discarded', async () => {
    const { system, run } = await openHeld(1)
    const stop = new AbortController()
    const request = { select: { all: true }, parked: true, by: 'test', reason: 'test' } as const
    const summary = await discard(system, { ...request, signal: stop.signal, onOutcome: () => stop.abort() })
    expect(await run()).toEqual([])
    expect(summary).toMatchObject({ done: 1, unchecked: ['whether 1 held group goes on'] })
    expect(await discard(system, request)).toMatchObject({ done: 1 })
  })

  it('does not count a write without a response as "not selected"', async () => {
    const { gate, argv } = await openHeld(1)
    const cli = start(argv(DISCARD))
    gate.decide = async (action) => {
      if (cli.isInterrupted() || !WRITE.test(action)) return 'answered'
      await cli.interrupt().then(() => cli.pass(3000))
      return 'silent'
    }
    const unchecked = [expect.stringContaining('whether the last requests took effect')]
    // Only the parked event is left.
    expect(JSON.parse((await cli.ended).out)).toMatchObject({ done: 0, left: 1, unchecked })
  })

  it('does not wait for a silent SQS, and reports the remaining groups', async () => {
    const { gate, argv } = await openHeld(10)
    const cli = start(argv(DISCARD))
    let sends = 0
    gate.decide = async (action) => {
      if (action !== 'SendMessageBatch') return 'answered'
      if (++sends === 8) await cli.interrupt().then(() => cli.pass(8500))
      return 'silent'
    }
    const { code, out, err } = await cli.ended
    expect(code).toEqual(EXIT.interrupted)
    expect(JSON.parse(out).done).toEqual(10)
    expect(err).toContain('10 held groups might still be blocked')
  })
})

it('an interrupted `forget` names the parked event that it has not erased, and does not run it', async () => {
  const { gate, argv, run, write } = await openHeld(1)
  // It erases eight events at a time, so the ninth is not begun.
  for (let n = 3; n <= 9; n++) await write({ key: `later-${n}`, group: 'g0' })
  await run()
  const cli = start(argv('forget shop --group g0 --undelivered --json'))
  gate.decide = (action) => (WRITE.test(action) ? cli.interrupt().then(() => 'answered') : 'answered')
  const { out, err } = await cli.ended
  expect(await run()).toEqual([])
  const { events, remains } = JSON.parse(out)
  expect(remains).toContainEqual(expect.objectContaining({ id: events[8].id }))
  expect(err).toContain('1 held group might still be blocked')
})

describe('after an error', () => {
  it.for([DISCARD, 'forget shop dead-0'])('`%s` resumes the group of what it has removed', async (line) => {
    const { gate, argv, run } = await openHeld(1)
    gate.decide = (action) => (action === 'DeleteMessageBatch' ? 'denied' : 'answered')
    expect((await runCommand(argv(line))).err).toContain('A permission is missing')
    expect(await run()).toEqual(['next-0'])
  })

  it('`discard` by id resumes the groups of the other ids', async () => {
    const { gate, argv, run, system } = await openHeld(3)
    const { items } = await listDeadLetters(system, { select: { failure: 'refused' } })
    let writes = 0
    gate.decide = (action) => (WRITE.test(action) && ++writes === 1 ? 'denied' : 'answered')
    const { code, err } = await runCommand(argv(`discard ${items.map(({ id }) => id).join(' ')} --reason test`))
    expect(code).toEqual(EXIT.incomplete)
    expect(err).toEqual(expect.stringContaining('2 dead letters discarded'))
    expect(await run()).toHaveLength(2)
  })

  it('`discard` tries each group unless SQS is silent, and reports the rest', async () => {
    const { gate, argv, run, system } = await openHeld(18)
    let sends = 0
    gate.decide = (action) => (action === 'SendMessageBatch' && ++sends <= 16 ? 'denied' : 'answered')
    const err = expect.stringContaining('16 held groups might still be blocked. 2 were resumed.')
    expect(await runCommand(argv(DISCARD))).toMatchObject({ code: EXIT.incomplete, err })
    expect(await run()).toHaveLength(2)

    let timeouts = 0
    const send = (command: object): Promise<unknown> => {
      if (!(command instanceof SendMessageBatchCommand)) return system.sqs.send(command as never)
      timeouts += 1
      return Promise.reject(Object.assign(new Error('no response'), { name: 'TimeoutError' }))
    }
    const silent = { ...system, sqs: Object.create(system.sqs, { send: { value: send } }) }
    await expect(discard(silent, { select: { all: true }, by: 'test', reason: 'test' })).rejects.toThrow('no response')
    expect(timeouts).toBeLessThan(16)
  })

  it('`discard --parked` does not resume events that it should have discarded', async () => {
    const { gate, argv, run } = await openHeld(1)
    gate.decide = (action) => (action === 'DeleteMessageBatch' ? 'denied' : 'answered')
    expect((await runCommand(argv(`${DISCARD} --parked`))).err).toContain('run the same command again')
    expect(await run()).toEqual([])
  })
})

/** Runs a command in this process, which is much cheaper. Its time passes only with `vi.advanceTimersByTime`. */
async function runWithManualTicks(argv: readonly string[], signal: AbortSignal): Promise<Ran> {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] })
  try {
    return await runCommand(argv, {}, signal)
  } finally {
    // As at the end of the process, no work may continue in the background.
    currentDeadline()?.close()
    vi.useRealTimers()
  }
}

/** Each command, and what it has changed once it is complete. Before, one event is lost, and `shop/other` is paused. */
const CHANGES: [string, { runs?: string[]; pauses?: string[]; lost?: number }][] = [
  ['redrive --all', { runs: ['dead-0', 'next-0'] }],
  ['discard --all --reason test', { runs: ['next-0'] }],
  ['discard shop dead-0 --related --reason test', { runs: ['next-0'] }],
  ['forget shop dead-0', { runs: ['next-0'] }],
  ['replay shop lost --handler shop/pay --force', { runs: ['lost'], lost: 0 }],
  ['verify --repair --after-seconds 0', { runs: ['lost'], lost: 0 }],
  ['verify --accept --reason test --after-seconds 0', { lost: 0 }],
  ['pause shop/mail', { pauses: ['shop/mail', 'shop/other'] }],
  ['resume shop/other', { pauses: [] }],
]

describe.for(CHANGES)('`%s`', ([line, expected]) => {
  it.for([
    ['its first request', /./, 'answered'],
    ['its first write', WRITE, 'answered'],
    ['a write that gets no response', WRITE, 'silent'],
  ] as const)('finishes, or says that it has not, after Ctrl-C at %s', async ([, point, fate]) => {
    const { gate, argv, run, write, relayPending, queue, system } = await openHeld(1)
    await write({ key: 'lost' })
    await relayPending()
    queue.purge()
    await runCommand(argv('pause shop/other'))
    const interrupt = new AbortController()
    gate.decide = (action) => {
      if (interrupt.signal.aborted || !point.test(action)) return 'answered'
      interrupt.abort()
      vi.advanceTimersByTime(fate === 'silent' ? 3000 : 2500)
      return fate
    }
    const { code, out, err } = await runWithManualTicks(argv(line), interrupt.signal)
    expect(code).toBe(EXIT.interrupted)
    if (/stopped before|not complete/i.test(out + err)) await runCommand(argv(line))
    expect(await run()).toEqual(expected.runs ?? [])
    const { pauses = [] } = await readStatus(system)
    expect(pauses.map(({ name }) => name).sort()).toEqual(expected.pauses ?? ['shop/other'])
    expect((await verify(system, { afterSeconds: 0, onEstimate: () => true })).events).toHaveLength(expected.lost ?? 1)
  })
})
