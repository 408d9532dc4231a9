import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Context } from 'aws-lambda'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { createConsumer, on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { scaledClock } from '../../../src/testing/clocks.ts'
import {
  type LambdaContext,
  processFunction,
  type SqsEvent,
  startLocalAws,
  waitFor,
} from '../../../src/testing/index.ts'
import { createFunction, inProcess, type Runner } from '../../../src/testing/lambda/function.ts'
import { silent } from '../../support/setups/pipeline.ts'
import { openWorkspace } from '../../support/workspace.ts'

const scale = { speed: 1, origin: Date.now() }
const clock = scaledClock(scale)

function functionOf(runner: Runner<object>) {
  const target = createFunction({ name: 'ship' }, { clock, runner })
  onTestFinished(target.stop)
  return target
}

/** A module in child processes. Its start-up code can read `starts`, the number of its starts so far. */
function openModule(code: string) {
  const { folder } = openWorkspace({
    'main.mjs': `import fs from 'node:fs'
      const file = new URL('starts', import.meta.url)
      fs.appendFileSync(file, process.pid + ' ')
      const starts = fs.readFileSync(file, 'utf8').trim().split(' ').length
      ${code}`,
  })
  const processes = processFunction({ module: join(folder, 'main.mjs'), onOutput: () => {} })
  const pids = (): number[] => readFileSync(join(folder, 'starts'), 'utf8').trim().split(' ').map(Number)
  return { processes, starts: () => pids().length, alive: () => pids().filter(isAlive).length }
}

function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch {
    return false
  }
}

async function startKit() {
  const aws = await startLocalAws()
  for (const [name, value] of Object.entries(aws.env)) vi.stubEnv(name, value)
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
  onTestFinished(async () => {
    await aws.stop()
    vi.unstubAllEnvs().restoreAllMocks()
  })
  const publish = async (type: string): Promise<void> => {
    await createOutbox().transact({ events: [{ source: 'shop', type, data: {} }] })
    await aws.idle()
  }
  return { aws, publish, said: () => warn.mock.calls.flat().filter((line) => String(line).includes('empty batch')) }
}

describe('a local context', () => {
  const fieldsOf = (name: string) =>
    ({
      functionName: name,
      functionVersion: '$LATEST',
      invokedFunctionArn: `arn:aws:lambda:us-east-1:000000000000:function:${name}`,
      memoryLimitInMB: expect.stringMatching(/^\d+$/),
      awsRequestId: expect.any(String),
      logGroupName: `/aws/lambda/${name}`,
      logStreamName: expect.stringMatching(/^\d{4}\/\d\d\/\d\d\/\[\$LATEST][0-9a-f]{32}$/),
      callbackWaitsForEmptyEventLoop: true,
    }) satisfies Omit<Context, 'getRemainingTimeInMillis' | 'done' | 'fail' | 'succeed'>

  it("has Lambda's fields in this process and in a child process", async () => {
    const { processes } = openModule('export const handler = (_, context) => context')
    for (const runner of [inProcess<object>((_, context) => context, clock), processes.createRunner<object>(scale, {})])
      expect(await functionOf(runner).invoke({})).toEqual({ status: 'ok', response: fieldsOf('ship') })
  })

  it("has Lambda's fields in runHandler", async () => {
    const { aws } = await startKit()
    const run = vi.fn()
    await aws.runHandler(on('placed', 'ship', run), { data: {} })
    expect(run.mock.calls[0]?.[1].lambdaContext).toMatchObject(fieldsOf('consumer'))
  })

  it("can still be built by a test with only the type's three members", async () => {
    await startKit()
    const context: LambdaContext = { functionName: 'f', awsRequestId: 'r', getRemainingTimeInMillis: () => 60_000 }
    const consumer = createConsumer({ name: 'shipping', handlers: [on('placed', 'ship', () => {})] })
    expect(await consumer({ Records: [] }, context)).toEqual({ batchItemFailures: [] })
  })
})

describe('the empty batch of deliverTo', () => {
  it.each<[string, (event: SqsEvent) => unknown, RegExp]>([
    ['reads the first record', ({ Records }) => (Records[0] as SqsEvent['Records'][0]).body, /call failed: TypeError/],
    ['skips an empty batch', ({ Records }) => Records.length, /did not pass it on/],
  ])('is explained once to a wrapper that %s, which still gets its events', async (_, passes, reason) => {
    const { aws, publish, said } = await startKit()
    const ship = vi.fn()
    const consumer = createConsumer({ name: 'shipping', handlers: [on('placed', 'ship', ship)], logger: silent })
    await aws.deliverTo((event, context) => (passes(event) ? consumer(event, context) : undefined))
    await publish('placed')
    await publish('placed')
    expect(ship).toHaveBeenCalledTimes(2)
    expect(said()).toEqual([expect.stringMatching(/^Consumer 1 of deliverTo: .*every type/s)])
    expect(said()[0]).toMatch(reason)
  })

  it('is not mentioned to a function with its own loop, or to a consumer beside it', async () => {
    const { aws, publish, said } = await startKit()
    const own = vi.fn()
    await aws.deliverTo(own, { name: 'shipping', handlers: [on('placed', 'ship', () => {})], logger: silent })
    await publish('placed')
    expect(own).toHaveBeenCalledTimes(2)
    expect(said()).toEqual([])
  })

  it.each([
    ['throws', "throw new Error('no secret yet')"],
    ['exits', 'process.exit(1)'],
  ])('is sent again if start-up code %s', async (_, failure) => {
    const { aws, publish } = await startKit()
    const { processes } = openModule(`
      import { createConsumer, on } from '${new URL('../../../src/consumer/index.ts', import.meta.url)}'
      if (starts === 1) ${failure}
      export const handler = createConsumer({ name: 'shipping', handlers: [on('placed', 'ship', () => {})] })`)
    await aws.deliverTo(processes)
    await publish('viewed')
    expect(aws.unhandled()).toMatchObject([{ type: 'viewed' }])
  })

  it('starts a module that never loads three times, without a warning, and leaves no process', async () => {
    const { aws } = await startKit()
    const { processes, starts, alive } = openModule("throw new Error('no secret yet')")
    await aws.deliverTo(processes)
    expect({ starts: starts(), alive: alive() }).toEqual({ starts: 3, alive: 0 })
    expect(console.warn).not.toHaveBeenCalled()
  })
})

describe('processFunction', () => {
  function start(code: string, env = {}) {
    const { processes, starts, alive } = openModule(code)
    const runner = processes.createRunner<object>(scale, env)
    const target = functionOf(runner)
    const invokeInTurn = async (times: number): Promise<string[]> => {
      const statuses: string[] = []
      while (statuses.length < times) statuses.push((await target.invoke({})).status)
      return statuses
    }
    return { runner, target, starts, alive, invokeInTurn }
  }
  const failIf = (condition: string): string =>
    `if (${condition}) throw new Error('no secret yet'); export const handler = () => {}`

  it('starts a new process after start-up code has thrown', async () => {
    const { starts, invokeInTurn } = start(failIf('starts <= 2'))
    expect(await invokeInTurn(4)).toEqual(['error', 'error', 'ok', 'ok'])
    expect(starts()).toBe(3)
  })

  it('ends the process of a failed start without waiting for the next invocation', async () => {
    const { alive, invokeInTurn } = start(failIf('true'))
    expect(await invokeInTurn(1)).toEqual(['error'])
    await waitFor(() => alive() === 0)
  })

  it('reports the error of a failed start, even if another invocation ends first', async () => {
    const { runner, invokeInTurn } = start(failIf('true'))
    const run = await runner.prepare()
    await invokeInTurn(1)
    const waiting = functionOf({ ...runner, prepare: async () => run })
    expect(await waiting.invoke({})).toMatchObject({ status: 'error', error: { message: 'no secret yet' } })
  })

  it('keeps the process after three failed starts in a row', async () => {
    const { target, starts, invokeInTurn } = start(failIf('true'))
    await invokeInTurn(20)
    expect(await target.invoke({})).toMatchObject({ status: 'error', error: { message: 'no secret yet' } })
    expect(starts()).toBe(3)
  })

  it('counts starts that fail side by side as one', async () => {
    const { target, invokeInTurn } = start(failIf('starts <= 4'))
    await Promise.all([1, 2, 3, 4].map(() => target.invoke({})))
    expect(await invokeInTurn(1)).toEqual(['ok'])
  })

  it('counts again after a start has succeeded', async () => {
    const { invokeInTurn } = start(`if (starts % 3 > 0) throw new Error('no secret yet')
      export const handler = () => starts === 3 && process.exit(1)`)
    expect((await invokeInTurn(6)).at(-1)).toBe('ok')
  })

  it('keeps a process whose handler throws', async () => {
    const { starts, invokeInTurn } = start("export const handler = () => { throw new Error('full') }")
    expect(await invokeInTurn(2)).toEqual(['error', 'error'])
    expect(starts()).toBe(1)
  })

  it('ignores what the module and `node --watch` pass to process.send', async () => {
    const { target } = start(
      `export const handler = (_, { awsRequestId: requestId }) => {
        for (const message of [null, 'ready', { requestId }]) process.send(message)
        return 'own'
      }`,
      { WATCH_REPORT_DEPENDENCIES: '1' },
    )
    expect(await target.invoke({})).toEqual({ status: 'ok', response: 'own' })
  })
})
