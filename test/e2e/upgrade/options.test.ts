import { Stack } from 'aws-cdk-lib'
import { Template } from 'aws-cdk-lib/assertions'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { createApp, someFunction } from '../../support/cdk/cdk.ts'
import { load } from '../../support/project/released.ts'
import { createWorld, order } from './world.ts'

/**
 * An unknown property that the tests add to options objects. Each test also runs on the old release, to prove that the
 * release accepted it.
 */

const config = { stage: 'blue' }

beforeEach(() => void vi.spyOn(console, 'warn').mockReturnValue())
afterEach(() => void vi.restoreAllMocks())

it.each(['0.1.0-first-build', 'main'] as const)(
  'the CDK constructs of version %s ignore an unknown property in their props',
  async (version) => {
    const { TransactionalOutbox } = await load(version, 'cdk/index.ts')
    const stack = new Stack(createApp(), 'Stack')
    const to = { ...config, name: 'orders', queue: new Queue(stack, 'Queue', { fifo: true }) }
    const outbox = new TransactionalOutbox(stack, 'Outbox', { ...config, alarms: config, routes: [{ ...config, to }] })
    outbox.addConsumer('Ship', { ...config, alarms: config, handler: someFunction(stack) })
    TransactionalOutbox.fromOutboxAttributes(stack, 'Imported', { ...config, table: outbox.table })
    expect(JSON.stringify(Template.fromStack(stack).toJSON())).not.toContain('blue')
  },
)

describe.each(['0.1.0-second-build', 'main'] as const)('an unknown option in version %s', (version) => {
  it('is rejected by `redrive`, but ignored by harmless functions such as listDeadLetters', async () => {
    const { deploy, system } = await createWorld(version)
    const { api } = await deploy(version)
    const { waitFor, sqsRecord } = await load(version, 'src/testing/index.ts')
    expect(api.createPublisher({ ...config, name: 'hook', send: () => {} })).toMatchObject({ name: 'hook' })
    expect(await api.listDeadLetters(system, config)).toMatchObject({ items: [] })
    expect(await waitFor(() => sqsRecord({ ...config, body: 'a' }).body, config)).toBe('a')
    await expect(api.redrive(system, { select: { all: true }, by: 'bob', dryrun: true })).rejects.toThrow('"dryrun"')
  })
})

it.each(['0.2.0', 'main'] as const)(
  'a truthy string or object turns on a boolean option in version %s',
  async (version) => {
    const { deploy, system, troubles } = await createWorld(version)
    const { api, write, deliver, deadLetters } = await deploy(version)
    troubles.set('a', 'dead')
    await write(order('a'))
    await deliver()
    const argv = ['--dry-run', '--retrying']
    const [dryRun, retrying] = argv.map((flag) => argv.find((one) => one === flag))
    const all = { select: { all: true }, by: 'bob', reason: 'test' }
    expect(await api.redrive(system, { ...all, dryRun })).toMatchObject({ planned: 1, done: 0 })
    expect(await api.discard(system, { ...all, dryRun, retrying })).toMatchObject({ planned: 1, done: 0 })
    expect(await deadLetters()).toHaveLength(1)
    const show = (data: unknown) => api.showEvent(system, { source: 'shop', key: 'a' }, { data })
    expect(await show({ role: 'admin' })).toEqual(await show(true))
    expect(await show(true)).not.toEqual(await show(false))
  },
)

// Version 0.14.0 ignored this getter, and discarded the event.
it.each(['0.13.0', 'main'] as const)('`discardRelated` of version %s reads `dryRun` from a getter', async (version) => {
  const { deploy, system, troubles } = await createWorld(version)
  const { api, write, deliver, deadLetters } = await deploy(version)
  troubles.set('a', 'dead')
  await write(order('a'))
  await deliver()
  class Request {
    by = 'bob'
    reason = 'test'
    readonly #isDry = true
    get dryRun(): boolean {
      return this.#isDry
    }
  }

  await api.discardRelated(system, { source: 'shop', key: 'a' }, new Request())
  expect(await deadLetters()).toHaveLength(1)
  await api.discardRelated(system, { source: 'shop', key: 'a' }, { ...new Request() })
  expect(await deadLetters()).toHaveLength(0)
})
