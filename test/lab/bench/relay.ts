import { createRelay, createSqsPublisher } from '../../../src/relay/index.ts'
import type { StreamRecord } from '../../../src/testing/index.ts'
import type { Identity } from '../../support/identity.ts'
import { type Clients, createClients } from './clients.ts'
import { identities, pendingRow, SOURCE, streamBatch } from './events.ts'
import type { Part } from './figure.ts'
import { type Marks, relayByHand } from './peers.ts'
import { compare, interleave, type Sample, type Side } from './rounds.ts'
import { context, refuseFailures, silent } from './steps.ts'
import { type Stub, startStub } from './stub.ts'

const EVENTS = 1000
const GROUPS = 100
const TABLE = 'outbox'
const perCpuSecond = { unit: 'per CPU-s', of: ({ cpu }: Sample) => EVENTS / cpu }

type Relay = (records: readonly StreamRecord[]) => Promise<void>

/** Compares the relay's CPU for batches of 1,000 events with relays written by hand. */
export const measureRelay: Part = async (say) => {
  const stub = await startStub()
  const endpoints = { dynamo: stub.endpoint, sqs: stub.endpoint }
  const ours = ourRelay(createClients('ours', endpoints), stub)
  const peer = createClients('peer', endpoints)
  const marks = ['SendMessageBatch', 'BatchExecuteStatement']
  say(`${EVENTS} unordered events`)
  const unordered = identities(EVENTS, 'order')
  const [single, bare, markingEachTen, markingAtTheEnd] = await interleave(
    [
      sideOf(stub, ours, { identities: unordered, actions: marks }),
      sideOf(stub, byHand(peer, stub, 'none'), { identities: unordered, actions: ['SendMessageBatch'] }),
      sideOf(stub, byHand(peer, stub, 'each-ten'), {
        identities: unordered,
        actions: ['SendMessageBatch', 'UpdateItem'],
      }),
      sideOf(stub, byHand(peer, stub, 'at-the-end'), {
        identities: unordered,
        actions: ['SendMessageBatch', 'UpdateItem'],
      }),
    ],
    { rounds: 101, warmUp: 5 },
  )
  say(`${GROUPS} groups of ${EVENTS / GROUPS} events`)
  // The events of the groups alternate, so that ten records in a row are always from ten groups.
  const ordered = Array.from({ length: EVENTS }, (_, n) => {
    return { source: SOURCE, group: `customer-${n % GROUPS}`, sequence: Math.floor(n / GROUPS) + 1 }
  })
  const [grouped, bareGrouped] = await interleave(
    [
      sideOf(stub, ours, { identities: ordered, actions: marks }),
      sideOf(stub, byHand(peer, stub, 'none'), { identities: ordered, actions: ['SendMessageBatch'] }),
    ],
    { rounds: 101, warmUp: 5 },
  )
  stub.stop()
  const eachTen = compare(perCpuSecond, single, markingEachTen)
  const atTheEnd = compare(perCpuSecond, single, markingAtTheEnd)
  return [
    {
      key: 'relayVsBareSend',
      label: 'relay, unordered, against a loop that only sends',
      ...compare(perCpuSecond, single, bare),
      bound: { atLeast: 0.6 },
    },
    {
      key: 'relayVsRowMarks',
      label: 'relay, unordered, against the faster of two that mark each row by itself',
      ...(eachTen.value < atTheEnd.value ? eachTen : atTheEnd),
      bound: { atLeast: 2.5 },
    },
    {
      key: 'relay100GroupsVsBareSend',
      label: `relay, ${GROUPS} groups × ${EVENTS / GROUPS}, against a loop that only sends`,
      ...compare(perCpuSecond, grouped, bareGrouped),
      bound: { atLeast: 0.65 },
    },
  ]
}

function ourRelay({ dynamo, sqs }: Clients, { queueUrl }: Stub): Relay {
  const routes = [{ to: createSqsPublisher({ client: sqs, queueUrl }) }]
  const relay = createRelay({ client: dynamo, tableName: TABLE, routes, logger: silent })
  return async (records) => refuseFailures(await relay({ Records: records }, context))
}

function byHand(clients: Clients, { queueUrl }: Stub, marks: Marks): Relay {
  return (records) => relayByHand({ ...clients, queueUrl, tableName: TABLE }, records, marks)
}

type Work = { readonly identities: readonly Identity[]; readonly actions: readonly string[] }

/** Relays new rows of these events. Then it checks that the stub has received every event with each of the actions. */
function sideOf(stub: Stub, relay: Relay, { identities, actions }: Work): Side {
  return {
    prepare: () => {
      const batch = streamBatch(identities.map((identity) => pendingRow(identity)))
      return () => relay(batch)
    },
    verify: async () => {
      const { items } = await stub.counts()
      const missing = actions.find((action) => items[action] !== EVENTS)
      if (missing !== undefined) throw new Error(`${items[missing]} of ${EVENTS} items of ${missing}`)
    },
  }
}
