import { eachDeadRow } from '../../ops/dead-letters/dead-rows.ts'
import { findWorkerSources } from '../../ops/store/dynamo-outbox-rows.ts'
import { type HeldGroup, HOW_TO_RELEASE, holdText } from '../../ops/stored-messages/held-groups.ts'
import { heldGroups, readStoredLetters } from '../../ops/stored-messages/stored-letters.ts'
import { readWorkerHolds } from '../../ops/stored-messages/worker-holds.ts'
import { type CheckedSystem, checkSystem } from '../../ops/system.ts'
import type { LocalAwsConnection } from '../lambda/connection.ts'
import type { QueueRegistry } from '../sqs/local-queue.ts'

const NAMED_GROUPS = 5

/**
 * Describes the groups with parked events. Those are in no queue, so `aws.idle()` does not wait for them. `ofConsumers`
 * is false if only workers can hold a group.
 */
export async function describeHeldGroups(
  { dynamo, sqs, outboxTable, ledgerTable, clock }: LocalAwsConnection,
  { ofConsumers = true } = {},
): Promise<readonly string[]> {
  const system = checkSystem('idle', { dynamo, sqs, clock, outboxTable, consumers: [], ledgerTables: [ledgerTable] })
  const { letters } = ofConsumers ? await readStoredLetters(system, { unchecked: new Set() }) : { letters: [] }
  const holds = [...heldGroups(letters), ...(await heldInWorkers(system))].filter(({ parked }) => parked > 0)
  if (holds.length === 0) return []

  const more = holds.length > NAMED_GROUPS ? [`${holds.length - NAMED_GROUPS} more groups are held`] : []
  return [...holds.slice(0, NAMED_GROUPS).map(holdText), ...more, HOW_TO_RELEASE]
}

async function heldInWorkers(system: CheckedSystem): Promise<readonly HeldGroup[]> {
  const holds: HeldGroup[] = []
  const { sources } = await findWorkerSources(system)
  if (sources.length > 0)
    await eachDeadRow(system, async (rows) => void holds.push(...(await readWorkerHolds(system, rows))))
  return holds
}

/** Creates a function that prints the held groups, unless they are the same as last time. It never rejects. */
export function createHeldGroupWatch(connection: LocalAwsConnection, queues: QueueRegistry): () => Promise<void> {
  let printed = ''
  return async () => {
    // A consumer's dead letter has a copy in a DLQ, so most tests need not read the ledger.
    const isEmpty = queues.all().every((queue) => Object.values(queue.depth()).every((messages) => messages === 0))
    const text = (await describeHeldGroups(connection, { ofConsumers: !isEmpty }).catch(() => [])).join('.\n')
    if (text !== '' && text !== printed) console.warn(`${text}.`)
    printed = text
  }
}
