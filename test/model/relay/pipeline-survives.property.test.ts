import { GetItemCommand } from '@aws-sdk/client-dynamodb'
import * as fc from 'fast-check'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { permanentError } from '../../../src/base/errors.ts'
import { omitUndefined } from '../../../src/base/members.ts'
import type { Event } from '../../../src/event/event.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { bodyOf } from '../../../src/table/read-row.ts'
import { eventRowKey, itemKey } from '../../../src/table/row.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { event } from '../../support/any-event.ts'
import { redriveQueue } from '../../support/dead-letters.ts'
import { proves } from '../../support/project/cases.ts'
import { type Pipeline, silent, startPipeline } from '../../support/setups/pipeline.ts'
import { runs } from '../runs.ts'

const EVENTS = 12
const RUNS = 5

let pipeline: Pipeline
beforeAll(async () => {
  pipeline = await startPipeline({ sources: ['shop'] })
})
afterAll(() => pipeline.aws.stop())

/** No handler can name a type with a comma or an asterisk. */
const handleable = event.map((one) => ({ ...one, type: one.type.replaceAll(/[,*]/g, ';') }))
const events = fc.array(handleable, { minLength: EVENTS, maxLength: EVENTS })

it(
  'every event field is unchanged after delivery, dead-lettering and redrive',
  proves('every-field-survives', 'odd-characters', 'empty-payload', 'ids-on-every-path'),
  async () => {
    const { aws, queue, outbox } = pipeline
    const { url: queueUrl, deadLetterUrl: deadLetterQueueUrl } = queue('shop')
    let run = 0
    await fc.assert(
      fc.asyncProperty(events, async (all) => {
        run += 1
        // Makes each key and group unique, because all runs share one table and the generator can repeat a name.
        const own = (name: string | undefined, n: number) => name && `${run}-${n}/${name.slice(0, 100)}`
        const mine = all.map(({ key, group, ...rest }, n) => {
          return { ...rest, source: 'shop', ...omitUndefined({ key: own(key, n), group: own(group, n) }) }
        })
        const seen = { first: [] as Event[], redriven: [] as Event[] }
        const handle = (event: Event, { redriven }: { readonly redriven: boolean }) => {
          seen[redriven ? 'redriven' : 'first'].push(event)
          if (!redriven) throw permanentError(`not before ${JSON.stringify(event.data)}`)
        }
        const types = [...new Set(mine.map(({ type }) => type))]
        const consumer = aws.startConsumer({
          queue: queue('shop'),
          name: 'shop',
          logger: silent,
          handlers: types.map((type) => on(type, 'rerun', handle)),
        })
        const answer = await outbox.transact({ events: mine })
        const written = mine.map((one, n) => ({ ...one, id: answer.events[n]?.id ?? '' }))
        const deadLetters = () => aws.queue(deadLetterQueueUrl).depth().visible
        await waitFor(() => deadLetters() === EVENTS, {
          describe: () => `${EVENTS} dead letters, not ${deadLetters()}`,
        })
        const bodies = await Promise.all(
          written.map(async (one) => {
            const Key = itemKey(eventRowKey(one))
            const { Item } = await aws.dynamo.send(new GetItemCommand({ TableName: aws.outboxTable, Key }))
            return bodyOf(Item?.['body'])
          }),
        )
        const copies = aws.queue(deadLetterQueueUrl).receive(EVENTS, 0)
        expect(copies.map(({ body }) => body).toSorted()).toEqual(bodies.toSorted())
        const urls = { url: queueUrl, deadLetterUrl: deadLetterQueueUrl }
        const redriven = await redriveQueue(aws, urls, { ids: written.map(({ id }) => id) })
        expect(redriven).toMatchObject({ done: EVENTS, kept: 0, left: 0 })
        await waitFor(() => seen.redriven.length >= EVENTS)
        await aws.idle()
        await consumer.stop()
        const expected = written.map((one): Event => ({ ...one, data: JSON.parse(JSON.stringify(one.data)) }))
        expect(byId(seen.first)).toEqual(byId(expected))
        expect(byId(seen.redriven)).toEqual(byId(seen.first))
      }),
      { ...runs(RUNS), endOnFailure: true },
    )
  },
)

function byId(all: readonly Event[]): readonly Event[] {
  return all.toSorted((one, other) => (one.id < other.id ? -1 : 1))
}
