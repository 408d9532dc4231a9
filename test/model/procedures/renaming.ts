import { expect } from 'vitest'
import type { Handler } from '../../../src/consumer/index.ts'
import { MINUTE } from '../../support/durations.ts'
import type { Typed } from './harness/shell.ts'
import { eventOf, openShop, type Shop } from './harness/shop.ts'
import { openWorkerShop, WORKER_FLAGS } from './worker-shop.ts'

export const RUNNERS = ['consumer', 'worker'] as const
export const SECTION = 'guides/changes.md#rename-a-handler'

/** A handler's name, the effects that it commits, and its type: `notify:mail+sms:order.placed`. Only the name is needed. */
export type Spec = string

function handlerOf({ app, record }: Pick<Shop, 'app' | 'record'>, spec: Spec): Handler {
  const [name = '', effect = name, type = 'order.placed'] = spec.split(':')
  const [first = '', ...more] = effect.split('+')
  const options = { effect: first, backoff: { firstSeconds: 60, capSeconds: 60 } }
  const handler = app.handler(type.split('+'), name, options)
  return {
    ...handler,
    run: (event, context) => {
      const writes = more.map((one) => record.write(one, event.data as never))
      const commit = (items: readonly unknown[], given: never) => context.commit([...items, ...writes] as never, given)
      return handler.run(event, { ...context, commit } as never)
    },
  }
}

/** A shop without traffic, whose only consumer or worker has these handlers. Its name is `owner`. */
export async function openRenaming(runner: (typeof RUNNERS)[number], first: readonly Spec[]) {
  const worker = runner === 'worker' ? openWorkerShop(1, []) : undefined
  const shop =
    worker?.shop ?? openShop(1, (app) => ({ consumers: { shop: { handlers: [app.remind()] }, shipping: undefined } }))
  const owner = worker === undefined ? 'shop' : 'jobs'
  const flags = worker === undefined ? '' : ` ${WORKER_FLAGS}`
  shop.traffic.isOn = false
  shop.owes['order.placed'] = []
  let stop: (() => Promise<void>) | undefined
  let events = 0

  /** `afterMs` pass first. A worker does not poll meanwhile. */
  const deploy = async (specs: readonly Spec[], afterMs = 0): Promise<void> => {
    const handlers = specs.map((spec) => handlerOf(shop, spec))
    if (stop !== undefined) await shop.perform(stop)
    if (afterMs > 0) await shop.pass(afterMs, 0)
    if (worker === undefined) return shop.deploy({ consumers: { shop: { handlers } } }, { overlapMs: 0 })
    stop = worker.start(handlers)
    await shop.pass(MINUTE / 2, 0)
  }
  await deploy(first)

  return {
    shop,
    owner,
    deploy,
    handlers: (...specs: readonly Spec[]): Handler[] => specs.map((spec) => handlerOf(shop, spec)),
    /** Writes events of the group `g`, each as `name` or `name:type`, and gives the handlers time for them. */
    write: async (...specs: readonly string[]): Promise<void> => {
      for (const spec of specs) {
        const [name = '', type = 'order.placed'] = spec.split(':')
        if (worker !== undefined) await shop.place('g', name)
        else await shop.perform(() => shop.publish(eventOf(type, { name, n: ++events, group: 'g' })))
      }
      await shop.pass(MINUTE / 2, 0)
    },
    /** Types a command. `@` stands for the owner's part of a handler's name. */
    type: (line: string, code?: number): Promise<Typed> => shop.type(line.replaceAll('@', `${owner}/`) + flags, code),
    /** Opens the guide, with these names for the old and the new handler of its commands. */
    read: (old: string, name: string, more: Record<string, string> = {}) =>
      shop.read(SECTION, {
        'shop/confirm': `${owner}/${old}`,
        'shop/send-confirmation': `${owner}/${name}`,
        '--handler': `${flags} --handler`.trim(),
        ...more,
      }),
    effects: (): string[] => shop.record.effects.map(({ text }) => text),
    /** Lets the retries come due. */
    settle: (): Promise<void> => shop.pass(4 * MINUTE, 0),
    expectCalm: async (): Promise<void> => {
      await shop.pass(MINUTE, 0)
      const { concerns, handlers } = await shop.json(`status${flags}`)
      expect({ concerns, handlers }).toEqual({ concerns: [], handlers: [] })
    },
  }
}

/** The commands that a command has printed, without the program's name. */
export function printed({ out }: Typed, name: string): string[] {
  return Array.from(out.matchAll(new RegExp(`dynamodb-outbox (${name} .*)`, 'g')), ([, line = '']) => line)
}

/** The full id of the first event that a command has listed. */
export function firstId({ out }: Typed): string {
  return /[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}/.exec(out)?.[0] ?? ''
}
