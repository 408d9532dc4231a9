import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { seededRandom } from '../../../../src/cli/demo/chance.ts'
import { runs } from '../../../model/runs.ts'
import { decideFault, type FaultRates, faultWindowAt, NO_FAULTS, randomFor, STORMY } from './decide-fault.ts'
import { writtenItems } from './in-progress.ts'
import { createKills, newCounts } from './kills.ts'
import { decidePartial } from './partial-answer.ts'
import { type AwsRequest, toRequest } from './proxy.ts'

const requestOf = (operation: string, input: object = {}): AwsRequest => {
  const service = operation.includes('Message') ? 'AmazonSQS' : 'DynamoDB_20120810'
  const headers = { 'x-amz-target': `${service}.${operation}` }
  return toRequest({ process: 'relay#1', n: 1, headers, body: Buffer.from(JSON.stringify(input)) })
}

describe('Random fault selection', () => {
  const draw = (operation: string, rates: FaultRates, seed = 1) =>
    Array.from({ length: 4000 }, (_, n) => decideFault(requestOf(operation), rates, randomFor(seed, 'relay#1', n)))

  it('is deterministic for a given seed', () => {
    expect(draw('UpdateItem', STORMY)).toEqual(draw('UpdateItem', STORMY))
    expect(draw('UpdateItem', STORMY, 2)).not.toEqual(draw('UpdateItem', STORMY))
  })

  it('picks a fault at its configured rate', () => {
    const dropped = draw('UpdateItem', { ...NO_FAULTS, dropped: 0.1, late: 0.2 }).filter((fault) => fault === 'dropped')
    expect(dropped.length / 4000).toBeCloseTo(0.1, 1)
    expect(new Set(draw('TransactWriteItems', NO_FAULTS))).toEqual(new Set([undefined]))
  })

  it("picks only faults that are possible for the request's API operation", () => {
    const [transaction, update, get, receive] = ['TransactWriteItems', 'UpdateItem', 'GetItem', 'ReceiveMessage'].map(
      (operation) => new Set(draw(operation, STORMY)),
    )
    expect(transaction).toContain('inProgress')
    expect(update).not.toContain('inProgress')
    expect(get).not.toContain('partial')
    expect(receive).not.toContain('duplicated')
  })
})

it('simulated outages cover the configured fraction of the time', () => {
  const hours = (seed: number) =>
    Array.from({ length: 2000 }, (_, n) => faultWindowAt(seed, n * 5000, { ...NO_FAULTS, outage: 0.2 }).outage)
  expect(hours(3)).toEqual(hours(3))
  expect(hours(3).filter((outage) => outage !== undefined).length / 2000).toBeCloseTo(0.2, 1)
})

describe('Injected process kills', () => {
  const strike = (counts = newCounts()) => {
    const momentOfDeath = createKills(counts)
    return (label: string, rate = 1) => momentOfDeath({ role: 'relay', label }, rate)
  }

  it('are spread evenly over the API operations and the phases of a request', () => {
    const counts = newCounts()
    const die = strike(counts)
    for (const label of ['Query', 'GetItem', 'PutItem']) die(label, 0)
    for (let n = 0; n < 9; n++) die(['Query', 'GetItem', 'PutItem'][n % 3] ?? '')
    expect([...counts.killPoints.values()]).toEqual(Array(9).fill(1))
  })

  it('occur at the configured rate, even if some API operations are rarely called', () => {
    const die = strike()
    die('Rare', 0)
    const deaths = Array.from({ length: 3000 }, () => die('Query', 0.01)).filter((moment) => moment !== undefined)
    expect(deaths.length).toBeGreaterThan(20)
    expect(deaths.length).toBeLessThanOrEqual(31)
  })
})

describe('An injected partial batch failure', () => {
  const partOf = (operation: string, input: object, seed: number) => {
    const part = decidePartial(requestOf(operation, input), seededRandom(seed))
    if ('refused' in part) throw new Error('refused as a whole')
    return part
  }

  it('returns one response per PartiQL statement, including at least one error', async () => {
    await fc.assert(
      fc.property(fc.nat(), fc.integer({ min: 1, max: 25 }), (seed, count) => {
        const Statements = Array.from({ length: count }, (_, n) => ({ n }))
        const { forwarded, merge } = partOf('BatchExecuteStatement', { Statements }, seed)
        const { Responses } = merge({ Responses: forwarded?.['Statements'] }) as { Responses: { n?: number }[] }
        expect(Responses).toHaveLength(count)
        expect(Responses.filter(({ n }, at) => n !== undefined && n !== at)).toEqual([])
        expect(Responses.some((response) => 'Error' in response)).toBe(true)
      }),
      { ...runs(1), numRuns: 100 },
    )
  })
})

it('writtenItems extracts the table and key from PartiQL INSERT and UPDATE statements', () => {
  const Statements = [
    {
      Statement: `INSERT INTO "ledger" VALUE {'pk': ?, 'sk': ?, 'token': ?}`,
      Parameters: [{ S: 'event' }, { S: 'main/apply' }, { S: 't' }],
    },
    {
      Statement: 'UPDATE "outbox" SET "expires" = ? REMOVE "shard" WHERE "pk" = ? AND "sk" = ? AND "shard" = ?',
      Parameters: [{ N: '1' }, { S: 'G#s/g' }, { S: '01' }, { S: 'p#1' }],
    },
  ]
  const items = writtenItems(requestOf('BatchExecuteStatement', { Statements }))
  expect(items).toEqual(['ledger event main/apply', 'outbox G#s/g 01'])
})
