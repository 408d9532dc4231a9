import { on, permanentError } from '../../../src/consumer/index.ts'
import { type RedriveOutcome, redrive } from '../../../src/ops/index.ts'
import { ANN, openWiredShop } from './wired-shop.ts'

export type Spec = readonly [types: string | string[], name: string, options?: Parameters<typeof on>[3]]

export const CONTINUE = { onDeadLetter: 'continue' } as const

/** A wired shop with several handlers. An event's key is its number. A run, written as `handler key`, fails while `failing` has it. */
export function openGroupedShop(specs: readonly Spec[], failingRuns: readonly string[], consumers = ['c']) {
  const done: string[] = []
  const failing = new Set(failingRuns)
  const handlersOf = (some: readonly Spec[]) =>
    some.map(([types, name, options]) => {
      const handle = ({ key }: { readonly key?: string | undefined }): void => {
        if (failing.has(`${name} ${key}`)) throw permanentError('no')
        done.push(`${name} ${key}`)
      }
      return on(types as string, name, handle, options)
    })
  const shop = openWiredShop({ handlers: handlersOf(specs), consumers })
  const ids: string[] = []
  const write = async (type: string, group = 'g'): Promise<void> => {
    ids.push(await shop.write({ type, group, key: `${ids.length + 1}` }))
  }

  return {
    ...shop,
    done,
    failing,
    handlersOf,
    write,
    id: (key: number): string => ids[key - 1] ?? '',
    play: async (...types: readonly string[]): Promise<void> => {
      for (const type of types) await write(type)
      await shop.run()
    },
    /** Deploys these handlers. Returns the system as the deployment's parameter describes it. */
    redeploy: (next: readonly Spec[]) => {
      shop.skip(1000)
      shop.deploy({ handlers: handlersOf(next) })
      const handlers = next.map(([, name]) => `c/${name}`)
      const continues = handlers.filter((_, n) => next[n]?.[2]?.onDeadLetter === 'continue')
      return { ...shop.system, consumers: shop.system.consumers.map((one) => ({ ...one, handlers, continues })) }
    },
    /** Redrives, and then lets the consumer run. `outcomes` has `handler key outcome`, and `overtaken` if it is set. */
    redrive: async (
      options: Partial<Parameters<typeof redrive>[1]> = {},
      system: Parameters<typeof redrive>[0] = shop.system,
    ) => {
      const outcomes: string[] = []
      const onOutcome = ({ handler, key, outcome, overtaken }: RedriveOutcome): void =>
        void outcomes.push([handler.replace('c/', ''), key, outcome, overtaken].filter(Boolean).join(' '))
      const summary = await redrive(system, { ...ANN, select: { all: true }, onOutcome, ...options })
      await shop.run()
      return { ...summary, outcomes: outcomes.sort() }
    },
  }
}
