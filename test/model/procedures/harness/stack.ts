import type { ConsumerOptions } from '../../../../src/consumer/consumer.ts'
import { CONSUMER_OPTIONS } from '../../../../src/deployment/consumer-options.ts'
import type { RouteFilter } from '../../../../src/deployment/declaration.ts'
import type { RelayOptions } from '../../../../src/relay/index.ts'
import type { Process } from '../../simulator/process.ts'
import type { Simulator } from '../../simulator/simulator.ts'

type Options = Omit<ConsumerOptions, 'queue' | 'ledger' | 'outbox'>

/** What `addConsumer` deploys. Its key in `Stack.consumers` is the construct's id, and names its queues and its ledger. */
export type DeployedConsumer = Options & {
  /** A table that is imported by this name. Default: it creates `<id>-ledger`. */
  readonly ledgerTable?: string
  /** The id of the consumer whose `ledgerTable` it gets, unless it imports one. */
  readonly ledgerOf?: string
  /** The prop `ledgerRetention`. */
  readonly ledgerDays?: number
  readonly consumerName?: string
  readonly emitsEvents?: boolean
  /** False: standard queues. */
  readonly fifo?: boolean
  /** False: its event source mapping is disabled. */
  readonly isEnabled?: boolean
  /** False: the construct lacks the prop `consumer`. */
  readonly isDeclared?: boolean
  /** The props `source` and `type`. False: the relay has no route to it. */
  readonly route?: RouteFilter | false
  /** Instead of a route, it subscribes to this FIFO topic, with a filter on its types. The relay sends them there. */
  readonly topic?: string | undefined
}

/** One version of everything that is deployed in a Region. */
export type Stack = {
  readonly outboxTable: string
  readonly consumers: Readonly<Record<string, DeployedConsumer>>
  /** The routes of `addRoute`. */
  readonly routes?: (process: Process) => RelayOptions['routes']
  readonly takeOverRegions?: readonly string[]
  readonly keepRelayedDays?: number
  /** False: the relay does not run. Stream records wait for it for 23 hours. */
  readonly hasRelay?: boolean
  readonly hasSweeper?: boolean
  /** The producer's code, which the traffic calls for each order. Default: `shop.order`. */
  readonly produce?: (order: Order) => Promise<unknown>
}

/** The payload of every event. `name` is unique, and `n` grows within a group. */
export type Order = { readonly name: string; readonly n: number; readonly group?: string | undefined }

/** The fields of a consumer are merged into those that it had. Undefined deletes the consumer. */
export type Change = Partial<Omit<Stack, 'consumers'>> & {
  readonly consumers?: Readonly<Record<string, Partial<DeployedConsumer> | undefined>>
}

export function applyChange(stack: Stack, change: Change): Stack {
  const consumers = { ...stack.consumers }
  for (const [id, fields] of Object.entries(change.consumers ?? {})) {
    if (fields === undefined) delete consumers[id]
    else consumers[id] = { name: id, handlers: [], ...consumers[id], ...fields }
  }
  return { ...stack, ...change, consumers }
}

/** The options that a consumer's function passes to `createConsumer`. */
export function optionsOf(consumer: DeployedConsumer): Options {
  return Object.fromEntries(Object.entries(consumer).filter(([name]) => name in CONSUMER_OPTIONS)) as Options
}

/** The types that a consumer handles or ignores. */
export function typesOf({ handlers, ignore = [] }: DeployedConsumer): string[] {
  return [...new Set([...handlers.flatMap(({ types }) => types), ...ignore])]
}

const ROLLOUT_MS = 60_000

/** Each part of a stack gets the new version at its own moment. For a while after that, it runs either version. */
export function createRollout({ scheduler, randomAt }: Simulator, first: Stack) {
  let rollout = { from: first, to: first, at: 0, overlapMs: 0 }
  let draws = 0
  return {
    /** The stack that was deployed last. */
    stack: (): Stack => rollout.to,
    /** The version that the next invocation of this part runs. */
    versionOf: (part: string): Stack => {
      const { from, to, at, overlapMs } = rollout
      const sinceMs = scheduler.now() - at - randomAt('rollout', part, at) * ROLLOUT_MS
      return sinceMs < 0 || (sinceMs < overlapMs && randomAt('version', ++draws) < 0.5) ? from : to
    },
    /** Returns how long it takes. */
    begin: (to: Stack, overlapMs: number): number => {
      rollout = { from: rollout.to, to, at: scheduler.now(), overlapMs }
      return ROLLOUT_MS + overlapMs
    },
  }
}
