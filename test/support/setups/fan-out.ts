import { omitUndefined } from '../../../src/base/members.ts'
import { type ConsumerDeclaration, handlerNames, outlineOf } from '../../../src/deployment/declaration.ts'
import { declaredTypes, hashOfTypes } from '../../../src/deployment/declared-types.ts'
import { pickOpsFields } from '../../../src/deployment/deployed-names.ts'
import type { NewEvent } from '../../../src/event/event.ts'
import { type HandlerOptions, on } from '../../../src/handler/define/handler.ts'
import { type DiscardRelatedOptions, discardRelated, type OutboxSystem, showEvent } from '../../../src/ops/index.ts'
import { openWiredShop, WHY } from './wired-shop.ts'

type Options = {
  readonly pages?: number
  readonly perPage?: number
  readonly send?: HandlerOptions
  /** Adds the handler `audit`, which takes each mail too. */
  readonly audit?: boolean
  /** Changes the n-th mail. */
  readonly mail?: (n: number) => Partial<NewEvent>
}

/** A wired shop whose handler `c/fan` writes pages of mails, which `c/send` sends. A mail's key is `<campaign>/<n>`. */
export function openFanOut({ pages = 4, perPage = 5, send, audit, mail }: Options = {}) {
  const world = {
    /** The keys of the mails for which the handler has started. */
    started: [] as string[],
    audited: [] as string[],
    beforePage: (_page: number): unknown => undefined,
    onSend: (_key: string): unknown => undefined,
  }
  const handlers = [
    on('order.placed', 'fan', async ({ key }, ctx) => {
      const page: number = ctx.cursor?.page ?? 0
      await world.beforePage(page)
      const events = Array.from({ length: perPage }, (_, at) => page * perPage + at).map((n) => ({
        ...{ source: 'mail', type: 'mail.due', key: `${key}/${n}`, data: { n } },
        ...mail?.(n),
      }))
      await ctx.commit([], { events, next: page + 1 < pages && { page: page + 1 } })
    }),
    on(
      'mail.due',
      'send',
      async ({ key = '' }) => {
        world.started.push(key)
        await world.onSend(key)
      },
      { maxAttempts: 1, ...send },
    ),
    ...(audit ? [on('mail.due', 'audit', ({ key = '' }) => void world.audited.push(key))] : []),
  ]
  const shop = openWiredShop({ handlers })
  return Object.assign(world, {
    shop,
    handlers,
    /** Writes a campaign and its pages. The mails stay pending. */
    start: async (key = 'a'): Promise<string> => {
      const id = await shop.write({ key })
      await shop.relayPending()
      while (await shop.deliver());
      return id
    },
    stop: (id: string, options: Partial<DiscardRelatedOptions> = {}) =>
      discardRelated(shop.system, { id }, { ...WHY, ...options }),
    totals: async (id: string) => (await showEvent(shop.system, { id }, { totals: true }))?.totals,
  })
}

/** The system as the CLI reads it from SSM after these consumers were deployed. A large consumer declares a `hash` of its types. */
export function declared(
  system: OutboxSystem,
  deployed: readonly ConsumerDeclaration[],
  declares: 'types' | 'hash' | 'names' | 'nothing' = 'types',
): OutboxSystem {
  const consumers = system.consumers.map((consumer) => {
    const outline = deployed.map(outlineOf).find(({ name }) => name === consumer.name)
    if (outline === undefined || declares === 'nothing') return consumer
    const takes = declares === 'types' ? declaredTypes(outline) : undefined
    const takesHash = declares === 'hash' ? hashOfTypes(outline) : undefined
    return pickOpsFields({
      ...consumer,
      handlers: handlerNames(outline),
      ...omitUndefined({ takes, takesHash, decodeFirst: outline.decodeFirst }),
    })
  })
  return { ...system, consumers }
}
