import { globSync, readFileSync } from 'node:fs'
import type { BatchExecuteStatementInput } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { describeThrown } from '../../../src/base/thrown.ts'
import { seededRandom } from '../../../src/cli/demo/chance.ts'
import { createDynamoRowStore } from '../../../src/dispatch/dynamo-row-store.ts'
import { pageActions } from '../../../src/ledger/claim/commit-actions.ts'
import type { Claim } from '../../../src/ledger/claim/decide-claim.ts'
import { createDynamoStore } from '../../../src/ledger/dynamo-ledger.ts'
import { NEVER_DUE } from '../../../src/ledger/format/ledger-row.ts'
import { createClaims } from '../../../src/ledger/ledger.ts'
import { createDenialNotes } from '../../../src/ledger/store/dynamo-denials.ts'
import { createManualClock } from '../../../src/testing/clocks.ts'
import { createFakeDynamo, type FakeDynamo, type FakeDynamoOptions } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { marshalAction } from '../../../src/transaction/item-forms.ts'
import { type CaseResult, checkStatements } from '../../e2e/deploy/assumptions.ts'
import { shapeOf } from '../../e2e/deploy/statement-shape.ts'
import { orderedRow, unorderedRow } from '../../support/outbox-rows.ts'
import { fastClient } from '../../support/services/fast-client.ts'
import { createRelayWorld } from '../../support/setups/relay-world.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'

const HOW_TO_ADD =
  'The product sends PartiQL that the first part of the deployment test does not try on AWS. For each statement below, add a line to ' +
  'STATEMENT_CASES in test/e2e/deploy/statement-cases.ts whose last step makes the product send it, such as inLedger(claim(), fail).'

async function check(fake: FakeDynamo): Promise<readonly CaseResult[]> {
  const results = []
  for await (const result of checkStatements(fake)) results.push(result)
  return results
}

const problemsWith = async (options: FakeDynamoOptions) =>
  (await check(createFakeDynamo(options))).filter(({ problem }) => problem !== undefined)

/** Maps each shape of PartiQL statement that the library has sent to one example statement. */
const sent = new Map<string, string | undefined>()
let hasNullParameter = false

function record(input: object): void {
  for (const statement of (input as Partial<BatchExecuteStatementInput>).Statements ?? []) {
    sent.set(shapeOf(statement), statement.Statement)
    hasNullParameter ||= statement.Parameters?.some(({ NULL }) => NULL) ?? false
  }
}

function recordingClient(fake: FakeDynamo) {
  const execute: FakeDynamo['execute'] = (action, input) => {
    record(input)
    return fake.execute(action, input)
  }
  return fastClient({ ...fake, execute })
}

const PAGE = { cursor: '1', receives: 1 }

/** Calls all functions of the ledger in random orders, with all kinds of requests, while time passes. */
async function walkLedger(): Promise<void> {
  const random = seededRandom(1)
  const any = <Value>(...values: readonly Value[]): Value => values[Math.floor(random() * values.length)] as Value
  let now = 1e12
  const clock = { ...createManualClock(), now: () => now }
  const fake = createFakeDynamo()
  const store = createDynamoStore({ client: recordingClient(fake), tableName: 'ledger', clock })
  const ledger = createClaims({ store, clock, keepSeconds: 86_400 })
  for (let n = 0; n < 600; n++) {
    let own: Claim | undefined
    const request = () => ({
      ...{ id: `event-${n}`, name: 'c/h', round: any(0, 0, now), lease: now + 1, life: any(undefined, undefined, now) },
      ...{ alone: any(false, true), early: any(false, true), maxAttempts: any(1, 8) },
      backoff: { firstSeconds: 0, capSeconds: 0 },
      about: any(undefined, ...['shop', 'shop', 'other'].map((source) => ({ event: { source, type: 't' } }))),
    })
    const wait = () => ({ due: any(now, now + 86_000_000), reason: 'no' })
    const thrown = () => any({}, { thrown: describeThrown(new Error('no')) })
    const claim = async () => {
      const outcome = await ledger.claim(request())
      if (outcome.status === 'claimed') own = outcome.claim
      return outcome.status === 'exhausted' && any(false, true) && ledger.markDead(outcome.exhausted)
    }
    // `satisfies` makes compilation fail if a ledger method is missing from this list.
    const calls = {
      claim,
      markDead: claim,
      claimNew: () => ledger.claimNew(request()),
      withdraw: () => own && own.row === undefined && ledger.withdraw(own),
      look: () => ledger.look([request()]),
      renew: () => own && ledger.renew(own, now + 1),
      complete: () => own && ledger.complete(own),
      decline: () => own && ledger.decline(own),
      fail: () => own && ledger.fail(own, { ...wait(), attempts: 1, ...any({}, { due: NEVER_DUE }), ...thrown() }),
      release: () => own && ledger.release(own, wait()),
      awaitTurn: () => own && ledger.awaitTurn(own, { name: 'limit', runs: 1, perSeconds: 1, at: now }, wait().due),
      noteOutOfTime: () => own && ledger.noteOutOfTime(own),
      page: () =>
        own &&
        fake
          .execute(
            'UpdateItem',
            marshalAction(pageActions('ledger', own, PAGE, undefined, { now, keepSeconds: 86_400 })[0] as never)
              .Update as never,
          )
          .catch(() => {}),
    } satisfies Record<keyof typeof ledger | 'page', () => unknown>
    for (let step = 0; step < 12; step++) {
      now += any(0, 2, 2, 2, 2, 100_000_000)
      await any(claim, ...Object.values(calls))()
    }
  }
}

/** Runs the sweeper over every kind of outbox row, including rows written by other programs. */
async function relayAllRows(): Promise<void> {
  const world = createRelayWorld()
  const fake = createFakeDynamo({ clock: world.clock })
  const store = createDynamoRowStore({ client: recordingClient(fake), tableName: 'outbox', clock: world.clock })
  Object.assign(world.deps, { store })
  let n = 0
  for (const redrives of [undefined, { N: '0' }, { N: '1' }])
    for (const id of [{}, { id: undefined }, { id: { N: '7' } }])
      for (const more of [{}, { shard: 't#0' }, { accepted: ['queue'] }, { region: 'eu-west-1' }]) {
        const options = { ...more, due: 1, extra: { redrives, ...id } }
        for (const row of [unorderedRow(`k${n++}`, options), orderedRow(`g${n++}`, 1, options)])
          fake.table('outbox').put(row as never)
      }
  await world.sweep()
}

/** Runs a consumer through a dead letter and a held group, and records the PartiQL statements sent. */
async function handleEvents(): Promise<void> {
  const shop = openWiredShop({ handler: { maxAttempts: 2, onDeadLetter: 'hold' } })
  await shop.order([1, 2], 'ann')
  shop.fix()
  await shop.order([3])
  for (const { input } of [...shop.relay.requests, ...shop.consumer.requests]) record(input)
}

function noteDenial(): Promise<void> {
  const table = { client: recordingClient(createFakeDynamo()), tableName: 'ledger', clock: createManualClock() }
  return createDenialNotes(table)('dynamodb:UpdateItem')
}

describe("the check that DynamoDB accepts the library's PartiQL statements", () => {
  it('covers every form of statement that the library sends', async () => {
    const results = await check(createFakeDynamo())
    expect(results.filter(({ problem }) => problem !== undefined)).toEqual([])
    for (const use of [walkLedger, relayAllRows, handleEvents, noteDenial]) await use()
    const covered = results.map(({ shape }) => shape)
    expect(Object.fromEntries([...sent].filter(([shape]) => !covered.includes(shape))), HOW_TO_ADD).toEqual({})
    expect(new Set(sent.keys()), 'This test no longer makes the product send all shapes').toEqual(new Set(covered))
    // DynamoDB is not known to accept this syntax or NULL parameters, so the library must use equivalent forms.
    expect([...sent.values()].join('\n')).not.toMatch(/IS MISSING| OR |, .* REMOVE |REMOVE .* REMOVE /)
    expect(hasNullParameter).toBe(false)
  })

  it('accounts for every source file that sends PartiQL', () => {
    const sends = /\b(executeStatements|guardedStatement)\(|new \w*Execute(Statement|Transaction)Command/g
    const places = globSync('{src,functions}/**/*.ts', { exclude: ['src/testing/**'] }).flatMap((file) =>
      Array.from(readFileSync(file, 'utf8').matchAll(sends), () => file),
    )
    expect(places.toSorted(), `${HOW_TO_ADD} Let this test use the new place too, and list it here.`).toEqual([
      ...Array(2).fill('src/aws/execute-statements.ts'),
      'src/dispatch/dynamo-row-store.ts',
      'src/ledger/dynamo-ledger.ts',
      'src/ledger/store/dynamo-denials.ts',
      'src/table/guard.ts',
      ...Array(2).fill('src/table/transitions.ts'),
    ])
  })

  it('reports a statement that DynamoDB rejects, and continues with the remaining statements', async () => {
    const problems = await problemsWith({
      failPart: (_action, _part, statement) =>
        statement?.Parameters?.some(({ BOOL }) => BOOL) && statement.Statement?.includes('"finished" = ?')
          ? { code: 'ValidationError', message: 'not today' }
          : undefined,
    })
    expect(problems.map(({ name }) => name)).toContain('claim a replayed foreign message')
    for (const { problem } of problems)
      expect(problem).toMatch(/^UPDATE "ledger" SET .*"finished" = \?.*\nValidationError: not today$/)
  })

  it('reports a rejected statement instead of retrying it in emulator-only syntax', async () => {
    const [first] = await problemsWith({
      failPart: (_action, _part, statement) =>
        statement?.Statement?.includes('attribute_not_exists') ? { code: 'ValidationError' } : undefined,
    })
    expect(first?.problem).toContain('attribute_not_exists("redrives")')
  })

  it.each<[string, (text: string) => string, string]>([
    [
      'a condition',
      (text) => text.replace(' AND attribute_not_exists("redrives")', ''),
      'although its condition fails',
    ],
    ['a REMOVE clause', (text) => text.replace(' REMOVE "openShard"', ''), '"openShard" is not as it says'],
  ])('detects a DynamoDB implementation that ignores %s', async (_, change, problem) => {
    const problems = await problemsWith({
      failRequest: (_action, input) => {
        for (const one of (input as Partial<BatchExecuteStatementInput>).Statements ?? [])
          one.Statement = change(one.Statement ?? '')
        return undefined
      },
    })
    expect(problems[0]?.problem).toContain(problem)
  })
})
