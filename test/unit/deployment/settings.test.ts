import { describe, expect, it } from 'vitest'
import {
  type ConsumerSettings,
  consumerEnvironment,
  consumerSettingsIn,
  type RelaySettings,
  readRelaySettings,
  relayEnvironment,
} from '../../../src/deployment/settings.ts'

const RELAY: RelaySettings = {
  tableName: 'outbox',
  routes: [
    {
      source: 'shop',
      type: ['a', 'b'],
      to: [{ kind: 'sqs', name: 'orders.fifo', queueUrl: 'https://sqs/1/orders.fifo' }],
    },
    { to: [{ kind: 'event-bus', name: 'bus', busName: 'arn:aws:events:eu-west-1:123456789012:event-bus/orders' }] },
  ],
}
const CONSUMER: ConsumerSettings = {
  ledgerTable: 'ledger',
  queueUrl: 'https://sqs/1/q.fifo',
  deadLetterQueueUrl: 'https://sqs/1/dlq.fifo',
}

describe('relay and sweeper settings', () => {
  it('survive a round trip through environment variables', () => {
    expect(readRelaySettings(relayEnvironment(RELAY))).toEqual(RELAY)
    const all = { ...RELAY, takeOverRegions: ['eu-west-1'], keepRelayedSeconds: 86_400 }
    expect(relayEnvironment(all)).toEqual({
      OUTBOX_TABLE: 'outbox',
      OUTBOX_ROUTES: JSON.stringify(RELAY.routes),
      OUTBOX_TAKE_OVER_REGIONS: '["eu-west-1"]',
      OUTBOX_KEEP_RELAYED_SECONDS: '86400',
    })
    expect(readRelaySettings(relayEnvironment(all))).toEqual(all)
  })

  const routes = (value: unknown) => ({ OUTBOX_ROUTES: JSON.stringify(value) })
  const to = (target: unknown) => routes([{ to: [target] }])
  it.each([
    ['OUTBOX_TABLE is empty', { OUTBOX_TABLE: '' }, 'OUTBOX_TABLE is not set'],
    ['OUTBOX_ROUTES is not set', { OUTBOX_ROUTES: undefined }, 'OUTBOX_ROUTES must be a JSON list of routes'],
    [
      'OUTBOX_ROUTES is malformed JSON',
      { OUTBOX_ROUTES: '[{"to":' },
      'OUTBOX_ROUTES must be JSON; got other text, 7 characters',
    ],
    ['OUTBOX_ROUTES is an empty list', routes([]), 'OUTBOX_ROUTES must be a JSON list'],
    ['a route is not an object', routes(['orders']), 'OUTBOX_ROUTES[0] must be a JSON object'],
    [
      'a route has an unknown option',
      routes([{ ...RELAY.routes[0], group: 'g' }]),
      'OUTBOX_ROUTES[0]: "group" is not an option',
    ],
    [
      "a route's source is empty",
      routes([{ ...RELAY.routes[0], source: [''] }]),
      'OUTBOX_ROUTES[0].source must be text',
    ],
    ["a route's type is a number", routes([{ ...RELAY.routes[0], type: 7 }]), 'OUTBOX_ROUTES[0].type must be text'],
    ['a destination has no `kind`', to({ name: 'n' }), 'OUTBOX_ROUTES[0].to[0].kind must be text'],
    ["a destination's name is empty", to({ kind: 'sqs', name: '' }), 'OUTBOX_ROUTES[0].to[0].name must be text'],
    [
      "a destination's queue URL is a number",
      to({ kind: 'sqs', name: 'n', queueUrl: 5 }),
      'OUTBOX_ROUTES[0].to[0].queueUrl must be text',
    ],
    [
      'OUTBOX_TAKE_OVER_REGIONS is not JSON',
      { OUTBOX_TAKE_OVER_REGIONS: 'eu-west-1' },
      'OUTBOX_TAKE_OVER_REGIONS must be JSON',
    ],
    [
      'OUTBOX_TAKE_OVER_REGIONS is an empty list',
      { OUTBOX_TAKE_OVER_REGIONS: '[]' },
      'OUTBOX_TAKE_OVER_REGIONS must be text',
    ],
    [
      'OUTBOX_KEEP_RELAYED_SECONDS is not a whole number',
      { OUTBOX_KEEP_RELAYED_SECONDS: '7 days' },
      'OUTBOX_KEEP_RELAYED_SECONDS must be a whole number',
    ],
  ])('are rejected with a descriptive error if %s', (_, wrong, message) => {
    const refusal = expect.objectContaining({ code: 'INVALID_SETTING', message: expect.stringContaining(message) })
    expect(() => readRelaySettings({ ...relayEnvironment(RELAY), ...wrong })).toThrow(refusal)
  })
})

it('converts consumer settings to the environment variables that `createConsumer` reads', () => {
  expect(consumerEnvironment({ ...CONSUMER, ledgerKeepDays: 60, outboxTable: 'outbox' })).toEqual({
    LEDGER_TABLE: 'ledger',
    QUEUE_URL: 'https://sqs/1/q.fifo',
    DEAD_LETTER_QUEUE_URL: 'https://sqs/1/dlq.fifo',
    LEDGER_KEEP_DAYS: '60',
    OUTBOX_TABLE: 'outbox',
  })
})

it.each<[string, (json: string) => string]>([
  ['as a JSON string', (json) => JSON.stringify(json)],
  ['as a JSON string of several lines', (json) => JSON.stringify(`${JSON.stringify(JSON.parse(json), null, 2)}\n`)],
  ['in single quotes', (json) => `'${json}'`],
  ['in double quotes', (json) => `"${json}"`],
  ['with escaped quotes', (json) => json.replaceAll('"', '\\"')],
  ['with a byte order mark and CRLF', (json) => `\uFEFF${json}\r\n`],
])('parses a JSON environment variable that is supplied %s', (_, write) => {
  const settings = { LEDGER_TABLE: 'ledger', QUEUE_URL: 'https://sqs/1/orders.fifo' }
  expect(consumerSettingsIn({ OUTBOX_CONSUMER: write(JSON.stringify(settings)) })).toEqual(settings)
  const env = { ...relayEnvironment(RELAY), OUTBOX_ROUTES: write(JSON.stringify(RELAY.routes)) }
  expect(readRelaySettings(env)).toEqual(RELAY)
})
