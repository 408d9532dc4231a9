import { readBody } from '../../event/codec.ts'
import type { Event } from '../../event/event.ts'
import { groupOfTimer } from '../../table/grouped-timer.ts'
import { bodyOf, keyOf } from '../../table/read-row.ts'
import { type LocalAwsConnection, streamArnOf } from '../lambda/connection.ts'
import { openStream } from '../lambda/stream-source.ts'

/**
 * Returns all events that were written to the outbox, in order. It reads the table's stream, because a Scan would not
 * return the rows in write order.
 */
export async function readWrittenEvents({
  address,
  dynamo,
  outboxTable,
}: LocalAwsConnection): Promise<readonly Event[]> {
  const streamArn = (await streamArnOf(dynamo, outboxTable)) ?? ''
  const stream = await openStream({ endpoint: address.dynamoEndpoint, streamArn, startingPosition: 'TRIM_HORIZON' })

  const events = new Map<string, Event>()
  for (let records = await stream.read(); records.length > 0; records = await stream.read()) {
    for (const { dynamodb } of records) {
      const image = dynamodb.NewImage ?? {}
      const content = readBody(bodyOf(image['body']) ?? '')
      const key = keyOf(image)
      if (!content.ok || key === undefined) continue

      // The body of a timer names its group only once it has fired.
      const event = { ...groupOfTimer(key, image), ...content.event }
      // Deduplicate by source and id, because each update of a row produces another stream record with the same event.
      events.set(`${event.source} ${event.id}`, event)
    }
  }
  return [...events.values()]
}
