import { HOW_TO_RELEASE, holdText } from '../../ops/stored-messages/held-groups.ts'
import { heldGroups, readStoredLetters } from '../../ops/stored-messages/stored-letters.ts'
import { checkSystem } from '../../ops/system.ts'
import type { LocalAwsConnection } from '../lambda/connection.ts'
import type { QueueRegistry } from '../sqs/local-queue.ts'

const NAMED_GROUPS = 5

/** Describes the groups with parked events. Those are in no queue, so `aws.idle()` does not wait for them. */
export async function describeHeldGroups({
  dynamo,
  sqs,
  ledgerTable,
  clock,
}: LocalAwsConnection): Promise<readonly string[]> {
  const system = checkSystem('idle', { dynamo, sqs, clock, consumers: [], ledgerTables: [ledgerTable] })
  const { letters } = await readStoredLetters(system, { unchecked: new Set() })
  const holds = heldGroups(letters).filter(({ parked }) => parked > 0)
  if (holds.length === 0) return []

  const more = holds.length > NAMED_GROUPS ? [`${holds.length - NAMED_GROUPS} more groups are held`] : []
  return [...holds.slice(0, NAMED_GROUPS).map(holdText), ...more, HOW_TO_RELEASE]
}

/** Creates a function that prints the held groups, unless they are the same as last time. It never rejects. */
export function createHeldGroupWatch(connection: LocalAwsConnection, queues: QueueRegistry): () => Promise<void> {
  let printed = ''
  return async () => {
    // A dead letter has a copy in a DLQ, so most tests need no request here.
    const isEmpty = queues.all().every((queue) => Object.values(queue.depth()).every((messages) => messages === 0))
    const text = isEmpty ? '' : (await describeHeldGroups(connection).catch(() => [])).join('.\n')
    if (text !== '' && text !== printed) console.warn(`${text}.`)
    printed = text
  }
}
