import { expect, it } from 'vitest'
import { compileRoutes } from '../../../src/destination/destinations.ts'
import { readWrittenRoutes } from '../../../src/destination/publishers/written-routes.ts'
import { createLocalDestinations } from '../../../src/testing/kit/local-destinations.ts'

function open(kind: string) {
  const { routes, sent } = createLocalDestinations(
    readWrittenRoutes('routes', [{ to: { kind, name: 'a' } }]),
    () => {},
    () => false,
  )
  const [publisher] = compileRoutes(routes).publishers
  const send = async (deduplicationId: string, body = '{}') =>
    (await publisher?.publish([{ deduplicationId, groupId: 'g', source: 's', type: 't', body }]))?.[0]?.status
  return { send, count: () => sent('a').length }
}

it('`sent` lists an event once if the relay repeats it, and again after a redrive', async () => {
  const { send, count } = open('sqs')
  for (const id of ['e1', 'e1', 'e1-r1']) await send(id)
  expect(count()).toBe(2)
})

it.each([
  ['sqs', 1_048_576],
  ['sns-topic', 262_144],
  // Source and type count too.
  ['event-bus', 1_048_573],
])('a local destination of the kind %s accepts a body of at most %i bytes', async (kind, bytes) => {
  const { send, count } = open(kind)
  const bodyOf = (size: number): string => `{"a":"${'x'.repeat(size - 8)}"}`
  expect([await send('fits', bodyOf(bytes)), await send('large', bodyOf(bytes + 1))]).toEqual(['accepted', 'refused'])
  expect(count()).toBe(1)
})
