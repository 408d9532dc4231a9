import type { Event } from '../../../src/event/event.ts'
import { type HandlerContext, type HandlerOptions, on } from '../../../src/handler/define/handler.ts'
import { listDeadLetters, listRetries, redrive, verify } from '../../../src/ops/index.ts'
import { bodyFor } from '../../support/identity.ts'
import type { Process } from '../simulator/process.ts'
import type { FaultPlan } from '../simulator/simulator.ts'
import { count, nameOf, openSite, type RUNNERS } from '../simulator/site.ts'

/**
 * A handler's name, which may be followed by the work that it commits, such as `book` or `book-load:book`, and by
 * another type than `t`, as in `audit::u`.
 * A version whose first handler is `d/book` has the name `d` instead of `c`.
 */
export type HandlerSpec = string

export type Run = { readonly name: string; readonly event: Event; readonly process: Process }

type Options = Partial<FaultPlan> & {
  readonly runner: (typeof RUNNERS)[number]
  readonly isStandard?: boolean
  /** Default: 2. */
  readonly workers?: number
  readonly first: readonly HandlerSpec[]
  readonly handler?: (name: string) => HandlerOptions
}

export type Deployments = ReturnType<typeof openDeployments>

/** A site whose handlers can be deployed again. Runs such as `book g1` fail while they are in `failing`. */
export function openDeployments({ runner, first, handler, ...more }: Options) {
  let live = [first]
  let starts = 0
  let duplicates = 0
  const versionOf = new Map<Process, readonly HandlerSpec[]>()

  const handlerOf = (process: Process, spec: HandlerSpec) => {
    const [name = '', work, type = 't'] = spec.replace('d/', '').split(':')
    const run = async (event: Event, context: HandlerContext): Promise<void> => {
      world.runs.push(`${name} ${nameOf(event)}`)
      await world.act({ name, event, process })
      if (world.failing.has(`${name} ${nameOf(event)}`)) throw new Error('down')
      await count(work || name, event, context)
    }
    return on(type, name, run, { maxAttempts: 100, backoff: { firstSeconds: 60, capSeconds: 60 }, ...handler?.(name) })
  }
  const site = openSite({
    runner,
    workers: 2,
    longPolls: true,
    isMapped: true,
    ...more,
    namesOf: (process) => {
      if (!versionOf.get(process)?.[0]?.startsWith('d/')) return {}
      return { name: 'd', ...(runner === 'worker' && { formerName: 'c' }) }
    },
    handlers: (process) => {
      const version = live[starts++ % live.length] ?? []
      versionOf.set(process, version)
      return version.map((spec) => handlerOf(process, spec))
    },
  })
  const isWorker = runner === 'worker'
  const operate: typeof site.operate = (command) =>
    site.operate((system) => command(isWorker ? { ...system, consumers: [], ledgerTables: ['ledger'] } : system))

  const world = {
    ...site,
    operate,
    runs: [] as string[],
    failing: new Set<string>(),
    act: (_: Run): unknown => undefined,
    /**
     * From now on, new invocations take turns among these versions. One worker starts for each, and the workers of
     * other versions are killed, unless they are frozen.
     */
    deploy: (...versions: (readonly HandlerSpec[])[]): void => {
      live = versions
      if (!isWorker) return
      const workers = [...versionOf].filter(([process]) => process.isAlive())
      const stays = versions.length > 1 ? workers.find(([, version]) => version === versions[0]) : undefined
      starts = stays === undefined ? 0 : 1
      for (const [process] of workers)
        if (process !== stays?.[0] && !process.isFrozen()) process.kill('by a deployment')
    },
    deadLetterQueue: site.deadLetters,
    /** Delivers an event to a consumer once more, as the relay does after a lost response. */
    duplicate: ({ id, group, names }: ReturnType<typeof site.write>): void => {
      if (isWorker) return
      const MessageBody = bodyFor(names, { type: 't', data: null })
      const MessageGroupId = group === undefined ? id : `shop/${group}`
      const order = more.isStandard ? {} : { MessageGroupId, MessageDeduplicationId: String(++duplicates) }
      void site.sqs.put(site.queue.name, { Id: '0', MessageBody, ...order })
    },
    deadLetters: async () => (await operate((system) => listDeadLetters(system))).items,
    retries: async () => (await operate((system) => listRetries(system))).items,
    redriveAll: () => operate((system) => redrive(system, { by: 'ann', select: { all: true } })),
    verify: () => operate((system) => verify(system, { afterSeconds: 0, onEstimate: () => true })),
  }
  return world
}
