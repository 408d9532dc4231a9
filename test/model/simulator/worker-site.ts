import type { Event } from '../../../src/event/event.ts'
import { rowKey, workerShard } from '../../../src/table/row.ts'
import { nameOf, openSite } from './site.ts'

/** Multiplies the backlogs of the workers' tests. With `WORKER_VOLUME=10`, one group gets 100,000 events. */
export const VOLUME = Number(process.env['WORKER_VOLUME'] ?? 1)

export type WorkerSite = ReturnType<typeof openWorkerSite>

/**
 * Creates a `Site` whose consumer polls the outbox table, with `runWorker` or `createClaimer`. It also measures the
 * DynamoDB usage, and how long each event waits.
 */
export function openWorkerSite(
  options: Partial<Parameters<typeof openSite>[0]> & Pick<Parameters<typeof openSite>[0], 'handlers'>,
) {
  const site = openSite({ runner: 'worker', leaseSeconds: 60, ...options })
  const used = { requests: 0, indexEntries: 0, writeUnits: 0 }
  const { clientFor } = site.dynamo
  const metered: typeof clientFor = (process) => {
    const client = clientFor(process)
    const send = async (...request: Parameters<typeof client.send>) => {
      const input = request[0].input as {
        UpdateExpression?: string
        Statements?: []
        TransactItems?: []
        IndexName?: string
      }
      used.requests += 1
      used.writeUnits +=
        input.Statements?.length ?? (input.UpdateExpression ? 1 : 2 * (input.TransactItems?.length ?? 0))
      const answer = (await client.send(...request)) as unknown as { Count?: number }
      if (input.IndexName !== undefined) used.indexEntries += answer.Count ?? 0
      return answer
    }
    return Object.assign(Object.create(client), { send })
  }
  Object.assign(site.dynamo, { clientFor: metered })
  // Count the write units of the indexes: two to move an entry, and one to remove it. Assume one for each ledger
  // change.
  site.outbox.onChange(({ before, after, by }) => {
    if (by !== undefined && before?.due?.N !== after?.due?.N) used.writeUnits += after?.due === undefined ? 1 : 2
  })
  site.ledger.onChange(() => {
    used.writeUnits += 1
  })
  const writtenAt = new Map<string, number>()
  const startedAt = new Map<string, number>()

  return {
    ...site,
    write: (...given: Parameters<typeof site.write>) => {
      const written = site.write(...given)
      writtenAt.set(written.name, site.scheduler.now())
      return written
    },
    /** Records when an event's first run started. The test's handler must call this. */
    noteStart: (event: Event): void => {
      if (!startedAt.has(nameOf(event))) startedAt.set(nameOf(event), site.scheduler.now())
    },
    startedAt,
    /** Returns the longest time that any of these events has waited between being written and its first run, so far. */
    longestWait: (names: readonly string[]): number =>
      Math.max(...names.map((name) => (startedAt.get(name) ?? site.scheduler.now()) - (writtenAt.get(name) ?? 0))),
    /** Advances virtual time by `ms`, and returns the requests, index entries read and write units per second. */
    measure: async (ms: number): Promise<typeof used> => {
      const before = { ...used }
      await site.pass(ms)
      const perSecond = (name: keyof typeof used): number => ((used[name] - before[name]) * 1000) / ms
      return {
        requests: perSecond('requests'),
        indexEntries: perSecond('indexEntries'),
        writeUnits: perSecond('writeUnits'),
      }
    },
    used,
  }
}

/** Returns the names of groups that share the index shard of this group. */
export function neighborsOf(group: string, count: number): string[] {
  const shardOf = (group: string): string => workerShard(rowKey({ source: 'shop', group, sequence: 1 }))
  const names: string[] = []
  for (let n = 0; names.length < count; n += 1) if (shardOf(`n${n}-`) === shardOf(group)) names.push(`n${n}-`)
  return names
}
