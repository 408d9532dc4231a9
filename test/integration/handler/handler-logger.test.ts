import { Writable } from 'node:stream'
import { Logger as Powertools } from '@aws-lambda-powertools/logger'
import { GetItemCommand } from '@aws-sdk/client-dynamodb'
import pino from 'pino'
import { afterEach, describe, expect, it, vi } from 'vitest'
import winston from 'winston'
import { consoleLogger, type Logger } from '../../../src/base/telemetry.ts'
import { describeThrown } from '../../../src/base/thrown.ts'
import { type HandleFunction, on } from '../../../src/consumer/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { throwError } from '../../support/faults/faults.ts'
import { eventId } from '../../support/identity.ts'
import { createConsumerKit, rowNames } from '../../support/setups/consumer-kit.ts'

afterEach(() => {
  vi.restoreAllMocks()
  vi.unstubAllEnvs()
})

type Write = (line: string) => void

function captureConsole(write: Write): void {
  for (const level of ['info', 'warn', 'error'] as const) vi.spyOn(console, level).mockImplementation(write)
}

const streamTo = (write: Write) =>
  new Writable({
    write: (chunk, _, done) => {
      write(String(chunk))
      done()
    },
  })

const LOGGERS: Record<string, (write: Write) => Logger> = {
  pino: (write) => pino({}, { write }),
  'a child of pino': (write) => pino({}, { write }).child({ team: 'shop' }),
  winston: (write) => winston.createLogger({ transports: new winston.transports.Stream({ stream: streamTo(write) }) }),
  Powertools: (write) => {
    // Powertools writes to the global console only in dev mode. That mode also pretty-prints its JSON.
    vi.stubEnv('POWERTOOLS_DEV', 'true')
    captureConsole(write)
    return new Powertools()
  },
  'the default': (write) => {
    captureConsole(write)
    return consoleLogger
  },
}

class OutOfStock extends Error {}
const EVENT = { n: 1, data: { card: 'the payload' } }
const ABOUT = { eventId: eventId(rowNames(EVENT)), handler: 'shop/ship', attempt: 1 }

describe.each(Object.entries(LOGGERS))('with %s as the logger', (_, create) => {
  const run = async (handle: HandleFunction) => {
    const texts: string[] = []
    const logger = create((text) => void texts.push(text))
    const kit = createConsumerKit({ handlers: [on('order.placed', 'ship', handle)], consumer: { logger } })
    await kit.send(EVENT)
    await kit.invoke()
    const lines = texts.map((text) => JSON.parse(text)).map((line) => ({ ...line, text: line.msg ?? line.message }))
    return { lines, all: texts.join(''), row: kit.row(EVENT, 'ship') }
  }

  it('a handler failure is logged with the event id but without the payload', async () => {
    const { lines, all, row } = await run(({ data }) => Promise.reject(new OutOfStock(JSON.stringify(data))))
    expect(lines).toMatchObject([{ text: 'handler failed', ...ABOUT, error: 'OutOfStock' }])
    expect(all).not.toContain('the payload')
    expect(row?.failure).toBe('Error: {"card":"the payload"}')
  })

  it('ctx.logger serializes an error that is passed directly, as a field, or nested in a field', async () => {
    const error = Object.assign(new Error('no paper', { cause: new RangeError('tray 2') }), { code: 'EMPTY' })
    const { lines } = await run((_, { logger }) => {
      logger.error('failed', error)
      logger.error('failed', { error })
      logger.warn('failed', { tries: [{ error }] })
      logger.error('failed', { err: error })
    })
    const shown = { message: expect.stringContaining('no paper') }
    expect(lines).toMatchObject([
      { text: 'failed', ...ABOUT, error: { ...shown, code: 'EMPTY', causes: [{ message: 'tray 2' }] } },
      { ...ABOUT, error: shown },
      { ...ABOUT, tries: [{ error: shown }] },
      { ...ABOUT, err: shown },
    ])
  })

  it("ctx.logger does not throw if a field's getter throws", async () => {
    const fields = Object.defineProperty({ id: 1 }, 'kg', { enumerable: true, get: () => throwError() })
    const { lines } = await run((_, { logger }) => logger.info('weighed', fields))
    expect(lines).toMatchObject([{ text: 'weighed', ...ABOUT, id: 1, kg: '[unreadable]' }])
  })

  it('ctx.logger still logs the event id and the error if another field is circular', async () => {
    const response = { status: 503, request: {} }
    response.request = { response }
    const { lines } = await run((_, { logger }) => logger.warn('failed', { error: new Error('down'), response }))
    expect(lines).toMatchObject([{ ...ABOUT, error: { message: 'down' }, response: { status: 503 } }])
  })

  it('ctx.logger accepts both message-first and fields-first arguments', async () => {
    const { lines } = await run((_, { logger }) => {
      logger.info('alone')
      logger.info('text', 'abc')
      logger.info({ kg: 2 } as never, 'swapped')
      logger.error(new Error('no paper') as never)
    })
    expect(lines).toMatchObject([
      { text: 'alone', ...ABOUT },
      { text: 'text', detail: 'abc' },
      { text: 'swapped', ...ABOUT, kg: 2 },
      { ...ABOUT, error: { message: 'no paper' } },
    ])
  })
})

it('custom loggers and winston formats receive Error instances, not serialized copies', async () => {
  const error = new OutOfStock('no tea')
  const got: unknown[] = []
  const note = (_: string, fields: Record<string, unknown>) => void got.push(fields['error'])
  const format = winston.format((line) => note('', line) ?? false)()
  const loggers = [
    { info: note, warn: note, error: note },
    winston.createLogger({ format, transports: new winston.transports.Console() }),
  ]
  for (const logger of loggers) {
    const handlers = [on('order.placed', 'ship', (_, ctx) => ctx.logger.error('failed', { error }))]
    const kit = createConsumerKit({ handlers, consumer: { logger } })
    await kit.send(EVENT)
    await kit.invoke()
  }
  expect(got[0]).toBe(error)
  expect(got[1]).toBeInstanceOf(OutOfStock)
  expect(got[1]).toMatchObject({ message: 'no tea', stack: error.stack })
})

it("ctx.logger keeps the fields of concurrent handlers separate, unlike Powertools' `appendKeys`", async () => {
  const lines: Record<string, unknown>[] = []
  const logger = LOGGERS['Powertools']?.((text) => void lines.push(JSON.parse(text))) as Powertools
  const both = Promise.withResolvers<void>()
  const ship = on('order.placed', 'ship', async ({ data }, ctx) => {
    logger.appendKeys({ appended: data })
    if (data === 'green') both.resolve()
    await both.promise
    ctx.logger.info('shipped', { tenant: data })
  })
  const kit = createConsumerKit({ handlers: [ship], consumer: { logger } })
  await kit.send({ n: 1, data: 'blue' }, { n: 2, data: 'green' })
  await kit.invoke()
  expect(lines).toContainEqual(expect.objectContaining({ tenant: 'blue', eventId: ABOUT.eventId, appended: 'green' }))
})

describe('the error summary from `describeThrown`', () => {
  class Late extends TypeError {}
  class Named extends Error {
    override name = 'Chosen'
  }
  class e extends Error {}

  it.each([
    ['an error of a subclass by its class name', new Late(), 'Late'],
    ['an error of a subclass by its `name` property if the subclass sets one', new Named(), 'Chosen'],
    ['a built-in error by its class name', new RangeError(), 'RangeError'],
    [
      'a plain Error by its overwritten `name` property',
      Object.assign(new Error(), { name: 'TypeError' }),
      'TypeError',
    ],
    ['an error of a minified class as "Error"', new e(), 'Error'],
    ['an error of an anonymous class as "Error"', new (class extends Error {})(), 'Error'],
    ['a DOMException by its `name` property', new DOMException('late', 'AbortError'), 'AbortError'],
    ['a plain object as "Error"', { message: 'plain' }, 'Error'],
  ])('identifies %s', (_, error, name) => {
    expect(describeThrown(error).name).toBe(name)
    expect(describeThrown(new Error('outer', { cause: error })).causes).toMatchObject([{ name }])
  })

  it("includes the handler's own stack frame for an error thrown by the AWS SDK", async () => {
    await using aws = await startLocalAws()
    async function readStock(): Promise<void> {
      await aws.dynamo.send(new GetItemCommand({ TableName: 'missing', Key: { pk: { S: 'a' } } }))
    }
    const own = expect.stringMatching(/readStock .*handler-logger\.test\.ts.*:\d+/)
    const kit = createConsumerKit({ handlers: [on('order.placed', 'ship', readStock)] })
    await kit.send(EVENT)
    await kit.invoke()
    const frames = kit.row(EVENT, 'ship')?.errors?.[0]?.frames
    expect(frames?.slice(0, 2)).toEqual([expect.stringContaining('node_modules'), own])
    expect(kit.lines).toMatchObject([{ fields: { frames } }])

    const error = await readStock().catch((thrown) => thrown)
    expect(describeThrown(new Error('no stock', { cause: error })).causes).toMatchObject([{ frames: [own] }])
    // Simulate bundled code, where file paths do not distinguish SDK frames from handler frames.
    error.stack = error.stack.replaceAll('node_modules', 'bundle')
    expect(describeThrown(error).frames).toContainEqual(own)
  })
})
