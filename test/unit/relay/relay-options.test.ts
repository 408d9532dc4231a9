import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { SQSClient } from '@aws-sdk/client-sqs'
import { describe, expect, it } from 'vitest'
import { type RelayOptions, wireRelay } from '../../../src/relay/run.ts'
import { createFakeQueue } from '../../support/services/fake-queue.ts'

const queue = createFakeQueue('q', { now: () => 0 })
const options: RelayOptions = {
  client: new DynamoDBClient({ region: 'eu-west-1' }),
  tableName: 'outbox',
  routes: [{ to: queue }],
}
const wire = (more: object = {}) => wireRelay('createRelay', { ...options, ...more } as RelayOptions)

describe('relay options', () => {
  it("use the DynamoDB client's Region unless `region` is set", async () => {
    expect(await wire()()).toMatchObject({ region: 'eu-west-1', regions: new Set(['eu-west-1']) })
    expect(await wire({ region: 'us-east-1', takeOverRegions: ['eu-west-1'] })()).toMatchObject({
      region: 'us-east-1',
      regions: new Set(['us-east-1', 'eu-west-1']),
    })
  })

  it('retain relayed rows for 21 days unless `keepRelayedSeconds` is set', async () => {
    expect((await wire()()).keepSeconds).toBe(21 * 86_400)
    expect((await wire({ keepRelayedSeconds: 86_400 })()).keepSeconds).toBe(86_400)
  })

  it.each<[string, object, string]>([
    [
      'an option is unknown',
      { table: 'x' },
      'createRelay: "table" is not an option; allowed are client, tableName, routes,',
    ],
    [
      '`client` is not a DynamoDB client',
      { client: new SQSClient({ region: 'eu-west-1' }) },
      'client must be a client of DynamoDB',
    ],
    ['`tableName` is empty', { tableName: '' }, 'tableName must be the name of the outbox table.'],
    ['`tableName` is not a string', { tableName: 7 }, 'tableName must be the name of the outbox table.'],
    ['`region` is empty', { region: '' }, 'region must be the name of a Region.'],
    ['`region` is not a string', { region: 7 }, 'region must be the name of a Region.'],
    [
      '`takeOverRegions` is not an array',
      { takeOverRegions: 'eu-west-1' },
      'takeOverRegions must be an array of names of Regions.',
    ],
    [
      '`takeOverRegions` contains an empty string',
      { takeOverRegions: ['eu-west-1', ''] },
      'takeOverRegions must be an array of names of Regions.',
    ],
    [
      '`keepRelayedSeconds` is less than a day',
      { keepRelayedSeconds: 86_399 },
      'keepRelayedSeconds must be a whole number of seconds from 86400',
    ],
    ['`routes` is missing', { routes: undefined }, 'routes must be an array with at least one route.'],
    ['`routes` is empty', { routes: [] }, 'routes must be an array with at least one route.'],
    [
      'two destinations have the same name',
      { routes: [{ to: queue }, { to: { ...queue } }] },
      'routes[1].to.name is also the name of another destination; rename the one that is not deployed yet.',
    ],
    [
      "a destination's `publish` is not a function",
      { routes: [{ to: { ...queue, publish: 1 } }] },
      'routes[0].to must be a destination, for example made by createSqsPublisher',
    ],
    [
      "a destination's `sizeOf` is not a function",
      { routes: [{ to: { ...queue, sizeOf: 1 } }] },
      'routes[0].to must be a destination, for example made by createSqsPublisher',
    ],
    ["a destination's name is empty", { routes: [{ to: { ...queue, name: '' } }] }, '1 to 64'],
    [
      'a destination is null',
      { routes: [{ to: [null] }] },
      'routes[0].to must be a destination, for example made by createSqsPublisher',
    ],
    [
      'a route has an unknown property',
      { routes: [{ to: queue, types: 'a' }] },
      'routes[0]: "types" is not an option; allowed are source, type, to',
    ],
    [
      "a route's `source` is empty",
      { routes: [{ to: queue, source: '' }] },
      'routes[0].source must be a non-empty string, or an array of them.',
    ],
    [
      "a route's `type` list contains an empty string",
      { routes: [{ to: queue, type: ['a', ''] }] },
      'routes[0].type must be a non-empty string, or an array of them.',
    ],
    [
      "a route's `type` list contains a number",
      { routes: [{ to: queue, type: [7] }] },
      'routes[0].type must be a non-empty string, or an array of them.',
    ],
  ])('are rejected if %s', (_, more, message) => {
    expect(() => wire(more)).toThrow(
      expect.objectContaining({ code: 'INVALID_SETTING', message: expect.stringContaining(message) }),
    )
  })
})
