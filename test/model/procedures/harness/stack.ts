import type { ConsumerOptions } from '../../../../src/consumer/consumer.ts'
import { handlerNames, outlineOf, type Selection } from '../../../../src/deployment/declaration.ts'
import { declaredEmits, declaredTypes } from '../../../../src/deployment/declared-types.ts'
import type { RelayOptions } from '../../../../src/relay/index.ts'
import type { Process } from '../../stage/process.ts'
import type { Stage } from '../../stage/stage.ts'

/** What `addConsumer` deploys. Its key in `Stack.consumers` is the construct's id, and names its two queues. */
export type DeployedConsumer = Omit<ConsumerOptions, 'queue' | 'ledger' | 'outbox'> & {
  /** Default: `<id>-ledger`. */
  readonly ledgerTable?: string
  /** False: standard queues. */
  readonly fifo?: boolean
  /** False: its event source mapping is disabled. */
  readonly isEnabled?: boolean
  /** False: the construct lacks the prop `consumer`. */
  readonly isDeclared?: boolean
  /** The props `source` and `type`. False: the relay has no route to it. */
  readonly route?: Selection | false
}

/** One version of everything that is deployed in a Region. */
export type Stack = {
  readonly outboxTable: string
  readonly consumers: Readonly<Record<string, DeployedConsumer>>
  /** The routes of `addRoute`. */
  readonly routes?: (process: Process) => RelayOptions['routes']
  readonly takeOverRegions?: readonly string[]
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

/** The fields of a consumer's SSM parameter that come from the prop `consumer`. */
export function declarationOf(id: string, consumer: DeployedConsumer): { readonly name: string } {
  if (consumer.isDeclared === false) return { name: id }
  const outline = outlineOf(consumer)
  const types = { takes: declaredTypes(outline), emits: declaredEmits(outline), decodeFirst: outline.decodeFirst }
  const declared = { name: consumer.name, handlers: handlerNames(outline), ...types }
  return declared
}

const ROLLOUT_MS = 60_000

/** Each part of a stack gets the new version at its own moment. For a while after that, it runs either version. */
export function createRollout({ scheduler, luck }: Stage, first: Stack) {
  let rollout = { from: first, to: first, at: 0, overlapMs: 0 }
  let draws = 0
  return {
    /** The stack that was deployed last. */
    stack: (): Stack => rollout.to,
    /** The version that the next invocation of this part runs. */
    versionOf: (part: string): Stack => {
      const { from, to, at, overlapMs } = rollout
      const sinceMs = scheduler.now() - at - luck('rollout', part, at) * ROLLOUT_MS
      return sinceMs < 0 || (sinceMs < overlapMs && luck('version', ++draws) < 0.5) ? from : to
    },
    /** Returns how long it takes. */
    begin: (to: Stack, overlapMs: number): number => {
      rollout = { from: rollout.to, to, at: scheduler.now(), overlapMs }
      return ROLLOUT_MS + overlapMs
    },
  }
}
