import { RELAY, SWEEPER } from '../../../../src/deployment/deployed-settings.ts'
import { createRelay, createSweeper, type RelayOptions, type StreamRecord } from '../../../../src/relay/index.ts'
import { streamFilters } from '../../../../src/table/stream-filters.ts'
import { matchesFilter } from '../../../../src/testing/lambda/event-filter.ts'
import { streamRecord } from '../../../../src/testing/lambda-events.ts'
import { MINUTE } from '../../../support/durations.ts'
import type { Process } from '../../simulator/process.ts'
import type { Simulator } from '../../simulator/simulator.ts'
import type { Stack } from './stack.ts'

const MAX_RECORD_AGE_MS = 23 * 60 * MINUTE

export type Senders = {
  readonly region: string
  readonly versionOf: (part: string) => Stack
  readonly optionsOf: (process: Process, stack: Stack) => RelayOptions
}

function contextOf({ clock }: Process, seconds: number) {
  const end = clock.now() + seconds * 1000
  return { getRemainingTimeInMillis: () => end - clock.now() }
}

/** Connects the relay to the stream of a table. Items that the table already has make no records. */
export function startStream(simulator: Simulator, tableName: string, { region, versionOf, optionsOf }: Senders): void {
  const { scheduler, randomAt } = simulator
  let waiting: { readonly at: number; readonly record: StreamRecord }[] = []
  let isPolling = false
  let sequence = 0
  const pollIn = (ms: number): void => {
    isPolling = waiting.length > 0
    if (isPolling) scheduler.in(ms, () => void poll().catch((error) => simulator.violation(`the relay threw ${error}`)))
  }
  const poll = async (): Promise<void> => {
    const stack = versionOf('relay')
    waiting = waiting.filter(({ at }) => at > scheduler.now() - MAX_RECORD_AGE_MS)
    if (stack.hasRelay === false || stack.outboxTable !== tableName) return pollIn(MINUTE / 2)
    const regions = [region, ...(stack.takeOverRegions ?? [])]
    const filters = streamFilters({ regions, wakeUps: true, globalTable: true })
    const batch = waiting.splice(0, 100).filter(({ record }) => matchesFilter(record, filters as never))
    if (batch.length === 0) return pollIn(1)
    const process = simulator.spawn('relay')
    const Records = batch.map(({ record }) => record)
    const relay = createRelay(optionsOf(process, stack))
    const { batchItemFailures } = await relay({ Records }, contextOf(process, RELAY.timeoutSeconds))
    const failed = batchItemFailures.map(({ itemIdentifier }) => itemIdentifier)
    const first = Records.findIndex(({ dynamodb }) => failed.includes(dynamodb?.SequenceNumber ?? ''))
    // The mapping soon gives up a record, and leaves its row to the sweeper.
    if (first >= 0) waiting.unshift(...batch.slice(first).filter(({ at }) => at > scheduler.now() - 10_000))
    pollIn(first >= 0 ? 3000 : 1)
  }
  simulator.dynamo.table(tableName).onChange(({ before, after, at }) => {
    // No filter selects the other changes.
    if (after === undefined || before?.region?.S === after.region?.S) return
    const images = { newImage: after as never, ...(before && { oldImage: before as never }) }
    const eventName = before === undefined ? 'INSERT' : 'MODIFY'
    const record = streamRecord({ eventName, ...images, sequence: ++sequence, createdAt: at, region })
    waiting.push({ at, record: record as StreamRecord })
    if (!isPolling) pollIn(randomAt('stream', sequence) * 400)
  })
}

/**
 * Runs the sweeper in each minute in which it has a new version, or a row to send. Returns a function that makes up for
 * the last run that was left out, so that a command sees a current heartbeat.
 */
export function startSweeper(simulator: Simulator, { region, versionOf, optionsOf }: Senders): () => Promise<void> {
  const { scheduler } = simulator
  let swept: Stack | undefined
  let skipped: Stack | undefined
  const sweep = async (stack: Stack): Promise<void> => {
    swept = stack
    skipped = undefined
    const process = simulator.spawn('sweeper')
    await createSweeper(optionsOf(process, stack))(undefined, contextOf(process, SWEEPER.timeoutSeconds))
  }
  const hasWork = ({ outboxTable }: Stack): boolean =>
    simulator.dynamo
      .table(outboxTable)
      .items()
      .some(({ shard, due }) => /^[pt]#/.test(shard?.S ?? '') && Number(due?.N) <= scheduler.now() + MINUTE)
  const tick = (): void => {
    scheduler.in(MINUTE, tick)
    const stack = versionOf('sweeper')
    skipped = stack.hasSweeper === false ? undefined : stack
    if (skipped !== undefined && (stack !== swept || hasWork(stack)))
      sweep(stack).catch((error) => simulator.violation(`the sweeper threw ${error}`))
  }
  scheduler.in(simulator.randomAt('sweeper', region) * MINUTE, tick)
  return async () => skipped && sweep(skipped)
}
