import type { Clock } from '../../../src/base/clock.ts'
import {
  createRelay,
  type HintQueues,
  type RelayOptions,
  type StreamEvent,
  type StreamResponse,
} from '../../../src/relay/index.ts'

export type RelaySetup = {
  readonly handOvers?: boolean
  readonly wakeUps?: boolean
  /** Whether SQS neither accepts nor delivers hints at the moment. */
  readonly isSqsDown?: () => boolean
  /** Whether the hand-over queue alone refuses messages at the moment. */
  readonly refusesHandOvers?: () => boolean
  /** The longest time for which a mapping gathers messages. The longer, the more batches are mixed. Default: 100. */
  readonly gatherMs?: number
  /** The limit of each queue's mapping. With one, hand-overs come ten at a time. */
  readonly maxConcurrency?: number
  /** New instances take turns with these versions of the relay. */
  readonly versions?: readonly (typeof createRelay)[]
}

/** `hop` is the sender's position in its chain of invocations, as Lambda's loop detection would count it. */
type Message = { readonly body: string; readonly hop: number; readonly groupId?: string }
type Instance = (event: StreamEvent, hop: number) => Promise<StreamResponse>

/** The relay as a Lambda function with its two queues. Any idle instance can get the next batch of any source. */
export function createRelayFunction(clock: Clock) {
  const counts = { handOvers: 0, wakeUps: 0, invocations: 0, instances: 0, longestChain: 0 }
  const idle: Instance[] = []
  let createInstance: () => Instance

  const invoke = async (event: StreamEvent, hop = 1): Promise<StreamResponse> => {
    counts.invocations += 1
    counts.longestChain = Math.max(counts.longestChain, hop)
    // Lambda prefers the instances that it has used last.
    const [instance = createInstance()] = idle.splice(-1 - Math.floor(clock.random() * 3), 1)
    const response = await instance(event, hop)
    idle.push(instance)
    return response
  }

  const connect = (batchSize: number, setup: RelaySetup): ((message: Message) => void) => {
    const { gatherMs = 100, maxConcurrency = Number.POSITIVE_INFINITY, isSqsDown } = setup
    const waiting = new Set<Message>()
    const locked = new Set<string | undefined>()
    let running = 0
    let isPolling = false
    const deliver = async (batch: readonly Message[]): Promise<void> => {
      running += 1
      for (const message of batch) waiting.delete(message)
      for (const { groupId } of batch) if (groupId !== undefined) locked.add(groupId)
      await invoke({ Records: batch }, 1 + Math.max(...batch.map(({ hop }) => hop)))
      await clock.sleep(10)
      for (const { groupId } of batch) locked.delete(groupId)
      running -= 1
      receive()
    }
    const receive = (): void => {
      if (isSqsDown?.()) return void poll()
      while (running < maxConcurrency) {
        const batch: Message[] = []
        for (const message of waiting) if (!locked.has(message.groupId) && batch.push(message) === batchSize) break
        if (batch.length === 0) return
        void deliver(batch)
      }
    }
    const poll = async (): Promise<void> => {
      if (isPolling) return
      isPolling = true
      await clock.sleep(clock.random() * gatherMs)
      isPolling = false
      receive()
    }
    return (message) => {
      waiting.add(message)
      void poll()
    }
  }

  /** Returns the hints of the sweeper. */
  const start = (options: RelayOptions, setup: RelaySetup): HintQueues => {
    const { handOvers = true, wakeUps = true, versions = [createRelay] } = setup
    const toHandOvers = connect(setup.maxConcurrency === undefined ? 1 : 10, setup)
    const toWakeUps = connect(10, setup)
    const request = async (queue: 'handOvers' | 'wakeUps'): Promise<void> => {
      await clock.sleep(10)
      const isDown = setup.isSqsDown?.() || (queue === 'handOvers' && setup.refusesHandOvers?.())
      if (isDown) throw Object.assign(new Error('SQS is down'), { name: 'InternalError' })
      counts[queue] += 1
    }
    const hintsOf = (sender: { readonly hop: number }): HintQueues => {
      const handOver: HintQueues['handOver'] = async (message) => {
        await request('handOvers')
        toHandOvers({ ...message, ...sender })
      }
      const wakeUp: HintQueues['wakeUp'] = async ({ body, delaySeconds }) => {
        await request('wakeUps')
        const message = { body, ...sender }
        void clock.sleep(delaySeconds * 1000).then(() => toWakeUps(message))
      }
      return { ...(handOvers && { handOver }), ...(wakeUps && { wakeUp }) }
    }
    createInstance = () => {
      const sender = { hop: 0 }
      const create = versions[counts.instances++ % versions.length] ?? createRelay
      const relay = create({ ...options, hints: hintsOf(sender) })
      return (event, hop) => {
        sender.hop = hop
        return relay(event)
      }
    }
    return hintsOf({ hop: 1 })
  }
  return { counts, start, invoke }
}
