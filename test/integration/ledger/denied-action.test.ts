import { describe, expect, it } from 'vitest'
import { processOnce } from '../../../src/consumer/index.ts'
import { checkDenials, readLedgerDenials } from '../../../src/ops/doctor/check-denials.ts'
import type { Deployment } from '../../../src/ops/doctor/deployment.ts'
import { checkSystem, type OutboxSystem } from '../../../src/ops/system.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { awsError } from '../../support/faults/faults.ts'
import { asks, refused, type WireFault } from '../../support/faults/wire.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'

const CLAIM = asks('BatchExecuteStatement', 'INSERT')
const EVENT = { consumer: 'c', handler: 'pay', eventId: 'e-1' }

const denial = (action: string): string => `User: secret-role is not authorized to perform: ${action} on resource: x`
const requestDenied =
  (action: string): WireFault =>
  () =>
    Promise.reject(awsError('AccessDeniedException', { message: denial(action) }))
const statementDenied =
  (Message?: string): WireFault =>
  async () => ({ Responses: [{ Error: { Code: 'AccessDenied', Message } }] })
const naming = (action: string): unknown => expect.objectContaining({ message: 'ledger unavailable', action })

describe.each<[string, WireFault, action: string]>([
  ['a request', requestDenied('dynamodb:PartiQLInsert'), 'dynamodb:PartiQLInsert'],
  ['a statement', statementDenied(), 'dynamodb:PartiQLInsert'],
  ["the table's key", statementDenied(denial('kms:Decrypt')), 'kms:Decrypt'],
])('if IAM denies %s of the ledger, the log names the action', (_, fault, action) => {
  it('in `processOnce`', async () => {
    const world = openWiredWorkers()
    world.wire.always(CLAIM, fault)
    const { ledger, logger, clock } = world.wired()
    await processOnce(ledger, { ...EVENT, logger, clock }, () => {})
    expect(world.logs).toEqual([naming(action)])
  })

  it('in a consumer', async () => {
    const shop = openWiredShop()
    shop.consumer.always(CLAIM, fault)
    await shop.order([1])
    expect(shop.logs).toContainEqual(naming(action))
  })

  it('in a worker', async () => {
    const world = openWiredWorkers()
    world.wire.always(CLAIM, fault)
    await world.write({})
    const worker = world.start([world.handler('pay')])
    await world.until(() => world.logs.length > 0)
    await worker.stop()
    expect(world.logs).toContainEqual(naming(action))
  })
})

it("names the action, and nothing else of the message, if a duplicate's row may not be read", async () => {
  const world = openWiredWorkers()
  const { ledger, logger, clock } = world.wired()
  await processOnce(ledger, { ...EVENT, logger, clock }, () => {})
  world.wire.always(asks('BatchGetItem'), requestDenied('dynamodb:BatchGetItem'))
  await processOnce(ledger, { ...EVENT, logger, clock }, () => {})
  expect(world.logs).toEqual([naming('dynamodb:BatchGetItem')])
  expect(JSON.stringify(world.logs)).not.toContain('secret')
})

describe('`doctor`', () => {
  async function findings(given: OutboxSystem) {
    const system = checkSystem('doctor', given)
    const deployment = { now: system.clock.now(), denials: await readLedgerDenials(system) }
    return checkDenials(deployment as Deployment).map(({ severity, wrong }) => `${severity}: ${wrong.split(' ')[1]}`)
  }

  it.each([
    ['BatchGetItem', 'dynamodb:BatchGetItem'],
    ['UpdateItem', 'dynamodb:UpdateItem'],
    ['TransactWriteItems', 'dynamodb:UpdateItem'],
    ['BatchExecuteStatement', 'dynamodb:PartiQLInsert'],
  ])('names the action while %s is denied to a consumer, and not for long after that', async (request, action) => {
    const shop = openWiredShop()
    const allow = shop.consumer.always(asks(request), requestDenied(action))
    await shop.order([1])
    await shop.run(HOUR)
    expect(shop.logs).toContainEqual(naming(action))
    expect(await findings(shop.direct)).toEqual([`error: ${action}`])
    expect(shop.consumer.requests.filter(asks('', '"denials"')).length).toBeLessThanOrEqual(13)
    expect(shop.inTables('secret-role')).toEqual([])

    allow()
    await shop.run(11 * MINUTE)
    expect(await findings(shop.direct)).toEqual([`warning: ${action}`])
    await shop.run(HOUR)
    expect(await findings(shop.direct)).toEqual([])
  })

  it.each([
    ['the request', requestDenied('dynamodb:PartiQLInsert')],
    ['each statement', statementDenied()],
  ])('names the read that a role with only `grantWriteData` lacks, if PartiQL fails for %s', async (_, fault) => {
    const shop = openWiredShop()
    shop.consumer.always(asks('BatchGetItem'), requestDenied('dynamodb:BatchGetItem'))
    shop.consumer.always(asks('BatchExecuteStatement'), fault)
    await shop.order([1])
    await shop.run(MINUTE)
    expect(await findings(shop.direct)).toContain('error: dynamodb:BatchGetItem')
  })

  it('names the action that keeps a worker from starting', async () => {
    const world = openWiredWorkers()
    world.wire.always(asks('UpdateItem'), requestDenied('dynamodb:UpdateItem'))
    const worker = world.start([world.handler('pay')])
    await world.pass(MINUTE)
    await worker.stop()
    expect(await findings(world.system)).toEqual(['error: dynamodb:UpdateItem'])
  })

  it('does not take another failure for a denial', async () => {
    const shop = openWiredShop()
    shop.consumer.always(asks('BatchGetItem'), refused())
    await shop.order([1])
    expect(await findings(shop.direct)).toEqual([])
  })
})
