import { describe, expect, it } from 'vitest'
import { parameterOf, readWrittenRoutes } from '../../../../src/destination/publishers/written-routes.ts'

const topic = { kind: 'sns-topic', name: 'visits' }
const read = (routes: unknown) => readWrittenRoutes('routes.json', routes)
const to = (...destinations: readonly unknown[]) => [{ type: 'visit.booked', to: destinations }]

describe('readWrittenRoutes', () => {
  it('returns settings that consist of strings, as the relay needs them', () => {
    const attributes = { country: 'data.country', age: { field: 'data.age', dataType: 'Number' } }
    const { routes } = read([
      { source: 'clinic', type: ['a', 'b'], to: [{ ...topic, body: 'data', attributes, subject: undefined }] },
      { type: 'c', to: { kind: 'sqs', name: 'jobs', attributes: '{"event":"type"}' } },
      { type: 'd', to: [] },
    ])
    expect(routes).toStrictEqual([
      { source: 'clinic', type: ['a', 'b'], to: [{ ...topic, body: 'data', attributes: JSON.stringify(attributes) }] },
      { type: 'c', to: [{ kind: 'sqs', name: 'jobs', attributes: '{"event":"type"}' }] },
      { type: 'd', to: [] },
    ])
  })

  it('gives two spellings of one destination the same setting', () => {
    const { routes, destinations } = read([
      { type: 'a', to: [{ ...topic, attributes: { x: 'type', y: 'id' } }] },
      { type: 'b', to: [{ attributes: { y: { field: 'id' }, x: 'type' }, body: 'event', ...topic }] },
    ])
    expect(destinations).toHaveLength(1)
    expect(JSON.stringify(routes[1]?.to)).toBe(JSON.stringify(routes[0]?.to))
  })

  it.each<[string, unknown, string]>([
    ['one route without a list', { to: [topic] }, 'routes.json must be a list of routes'],
    ['no routes', [], 'routes.json must have at least one destination'],
    ['routes that send nowhere', [{ type: 'a', to: [] }], 'routes.json must have at least one destination'],
    ['null as a route', [null], 'routes.json[0] needs an object'],
    ['an unknown option of a route', [{ types: ['a'], to: [topic] }], 'routes.json[0]: "types" is not an option'],
    ['a route without `to`', [{ type: 'a' }], 'routes.json[0].to must be a list of destinations'],
    ['an empty list of types', [{ type: [], to: [topic] }], 'routes.json[0].type must be a name'],
    ['an empty source', [{ source: '', to: [topic] }], 'routes.json[0].source must be a name'],
    ["EventBridge's prefix filter", [{ type: [{ prefix: 'a' }], to: [topic] }], '[0].type must be a name'],
    ['a name instead of a destination', to('visits'), '[0].to[0] must be a destination'],
    ['an unknown kind', to({ ...topic, kind: 'sns' }), '[0].to[0].kind must be "sqs", "sns-topic" or "event-bus"'],
    ['an inherited property as the kind', to({ ...topic, kind: 'toString' }), '.kind must be'],
    ['a V2 bus', to({ ...topic, kind: 'event-bus-v2' }), 'needs a CDK stack'],
    ['no name', to({ kind: 'sqs' }), '.name must be a name'],
    ['a name without a letter', to({ ...topic, name: '--' }), '.name must be a name'],
    ['a name with a line break', to({ ...topic, name: 'a\nb' }), '.name must not contain line breaks'],
    ['a space after `.fifo`', to({ ...topic, name: 'a.fifo ' }), '.name must not begin or end with a space'],
    ['a space around a type', [{ type: ['a', ' b'], to: [topic] }], '[0].type must not begin or end with a space'],
    ['a variable in a source', [{ source: `shop-\${Stage}`, to: [topic] }], '[0].source must not contain a variable'],
    ['a variable in a name', to({ ...topic, name: `\${sls:stage}-a` }), '.name must not contain a variable'],
    ['a long name', to({ ...topic, name: 'a'.repeat(65) }), '.name must have 1 to 64 characters'],
    ['an ARN as the name', to({ ...topic, name: 'arn:aws:sns:us-east-1:1:a' }), '.name must be a short name'],
    ["another kind's option", to({ kind: 'sqs', name: 'a', subject: 'type' }), '"subject" is not an option'],
    ['an unknown body', to({ kind: 'sqs', name: 'a', body: 'payload' }), '[0].to[0].body must be "event" or "data"'],
    ['null as the body', to({ ...topic, body: null }), '.body must be "event" or "data"'],
    ['an unknown detail', to({ kind: 'event-bus', name: 'a', detail: 'payload' }), '.detail must be "event" or "data"'],
    ['a subject that is not a field', to({ ...topic, subject: 'Hello' }), '.subject must name a field'],
    ['a bad mapping', to({ ...topic, attributes: { country: 'country' } }), '.attributes.country must name a field'],
    ['a list of attributes', to({ ...topic, attributes: ['type'] }), '.attributes must be an object'],
    ['one name with two formats', to(topic, { ...topic, body: 'data' }), '[0].to[1] has other settings'],
    ['one name with two kinds', to(topic, { ...topic, kind: 'sqs' }), '[0].to[1] has other settings'],
    ['one name with two mappings', to(topic, { ...topic, attributes: { a: 'id' } }), '[0].to[1] has other settings'],
    ['two names with one parameter', to(topic, { ...topic, name: 'Visits' }), 'share the parameter VisitsTopicArn'],
    ["a topic's address", to({ ...topic, topicArn: 'arn:x' }), 'as the parameter VisitsTopicArn'],
    ["a queue's address", to({ kind: 'sqs', name: 'a', queueUrl: 'https://x/y' }), 'as the parameter AQueueUrl'],
    ["a bus's address", to({ kind: 'event-bus', name: 'a', busName: 'shop' }), 'as the parameter ABusArn'],
    ["a bus's address in a field `bus`", to({ kind: 'event-bus', name: 'a', bus: 'b' }), 'parameter ABusArn'],
  ])('rejects %s', (_, routes, message) => {
    expect(() => read(routes)).toThrow(message)
    expect(() => read(routes)).toThrow(expect.objectContaining({ code: 'INVALID_SETTING' }))
  })
})

it('a parameter has only the letters and digits of its name', () => {
  expect(parameterOf({ kind: 'sqs', name: 'send-mail_v2.fifo' })).toBe('SendMailV2FifoQueueUrl')
})
