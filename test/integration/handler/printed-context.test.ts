import { format, inspect } from 'node:util'
import { Logger } from '@aws-lambda-powertools/logger'
import { pino } from 'pino'
import { expect, it, onTestFinished, vi } from 'vitest'
import { type HandlerContext, on } from '../../../src/consumer/index.ts'
import { createConsumerKit } from '../../support/setups/consumer-kit.ts'

/** Runs a handler with a Lambda context that has a secret and a cycle. */
async function handle() {
  const seen: HandlerContext[] = []
  const kit = createConsumerKit({ handlers: [on('order.placed', 'h', (_, ctx) => seen.push(ctx))] })
  await kit.send({ n: 1 })
  await kit.invoke(1, (event, context) =>
    kit.consumer(event, Object.assign(context, { stripeKey: 'sk_secret', self: context })),
  )
  return { kit, ctx: seen[0] as HandlerContext }
}

function withPowertools(fields: object) {
  const write = vi.spyOn(process.stdout, 'write').mockReturnValue(true)
  onTestFinished(() => write.mockRestore())
  new Logger().info('handled', fields as never)
  return String(write.mock.lastCall?.[0])
}

function withPino(fields: object) {
  const write = vi.fn()
  pino({}, { write }).info(fields)
  return String(write.mock.lastCall?.[0])
}

it.each<[string, (ctx: object) => string]>([
  ['JSON.stringify', JSON.stringify],
  ['console.log', format],
  ['console.log with %o', (ctx) => format('%o', { ctx })],
  ['Powertools, as the fields', withPowertools],
  ['Powertools, as one field', (ctx) => withPowertools({ ctx })],
  ['pino, as one field', (ctx) => withPino({ ctx })],
])('printing ctx or a copy leaves out the Lambda context: %s', async (_, print) => {
  const { ctx } = await handle()
  const copy = { ...ctx, tenant: 'acme' }
  for (const text of [print(ctx), print(copy)]) {
    expect(text).toContain(ctx.idempotencyKey)
    expect(text).not.toMatch(/sk_secret|lambdaContext|toJSON/)
  }
  expect(print(copy)).toContain('acme')
  expect(copy.lambdaContext?.['stripeKey']).toBe('sk_secret')
})

it('ctx.logger does not pass the Lambda context to the logger if ctx is its fields', async () => {
  const { kit, ctx } = await handle()
  ctx.logger.info('handled', { ...ctx })
  const passed = inspect(kit.lines, { customInspect: false, depth: 5 })
  expect(passed).toContain(ctx.idempotencyKey)
  expect(passed).not.toContain('sk_secret')
})
