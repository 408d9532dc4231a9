import { EventBridgeClient, PutEventsCommand } from '@aws-sdk/client-eventbridge'
import { expect, it } from 'vitest'
import { createFakeEventBridge } from '../../../src/testing/fake-event-bridge.ts'

it('gives each entry its own id, also if its bus is missing', async () => {
  const bridge = createFakeEventBridge()
  const client = new EventBridgeClient(bridge.config)
  const put = async (...buses: readonly string[]) => {
    const Entries = buses.map((EventBusName) => ({ EventBusName, Source: 'shop', DetailType: 'a', Detail: '{}' }))
    return (await client.send(new PutEventsCommand({ Entries }))).Entries?.map(({ EventId }) => EventId) ?? []
  }

  const ids = [...(await put('missing', 'missing', 'default')), ...(await put('missing', 'default'))]

  expect(new Set(ids.filter(Boolean)).size).toBe(5)
  expect(bridge.delivered.map(({ id }) => id)).toEqual([ids[2], ids[4]])
})
