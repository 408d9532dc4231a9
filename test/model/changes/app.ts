import { type Handler, on, permanentError } from '../../../src/consumer/index.ts'
import type { Process } from '../simulator/process.ts'
import type { Simulator } from '../simulator/simulator.ts'
import type { Transcript } from '../simulator/transcript.ts'
import type { Oracle, Written } from './oracle.ts'
import type { Arrival } from './plan.ts'
import { type Doer, TYPES, type Version } from './versions.ts'

export type App = ReturnType<typeof createApp>

/** Turns a version into real handlers. Each commits one item for each of its works that has the event's type. */
export function createApp({ randomAt }: Simulator, oracle: Oracle, story: Transcript) {
  /** By piece of work, so that a trouble follows its work to a new name. */
  const troubles = new Map<string, Arrival['trouble']>()

  const handlerOf = (consumer: string, { name, works }: Doer, process?: Process): Handler =>
    on(
      [...new Set(works.map(({ type }) => type))],
      name,
      async ({ id }, { commit }) => {
        const event = oracle.written.find((one) => one.id === id) as Written
        const own = works.filter(({ type }) => type === event.type)
        for (const work of own) oracle.noteRun(work)

        const piece = own.map((work) => oracle.pieceOf(work, event)).find((one) => troubles.has(one)) ?? ''
        const trouble = troubles.get(piece)
        story.tell(`${consumer}/${name}`, `${event.name} ${trouble ?? 'runs'}`)
        if (trouble === 'refused') throw permanentError('refused')
        if (trouble === 'fails') throw new Error('down')
        if (trouble === 'crashes') {
          troubles.delete(piece)
          process?.kill('by its handler')
          return new Promise<void>(() => {})
        }
        await commit(own.map((work) => oracle.itemFor(work, event, `${consumer}/${name}`)))
      },
      {
        maxAttempts: 8,
        backoff: { firstSeconds: 120, capSeconds: 120 },
        onDeadLetter: randomAt('holds', name) < 0.8 ? 'hold' : 'continue',
      },
    )

  return {
    troubles,
    /** The options of one part's consumer, or of the worker. It ignores the types that it has no handler for. */
    codeOf: ({ consumer, parts }: Version, part: number, process?: Process) => {
      const handlers = (parts[part]?.doers ?? []).map((doer) => handlerOf(consumer, doer, process))
      const ignore = TYPES.filter((type) => !handlers.some(({ types }) => types.includes(type)))
      return { name: consumer, handlers, ignore }
    },
  }
}
