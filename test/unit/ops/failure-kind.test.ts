import { expect, it } from 'vitest'
import { failureReason, thrownReason } from '../../../src/base/errors.ts'
import { failureKind } from '../../../src/ops/failure-kind.ts'
import { listDeadLetters, redrive } from '../../../src/ops/index.ts'
import { deadLetterResult } from '../../../src/worker/handle-row.ts'
import { ANN, openWiredShop } from '../../support/setups/wired-shop.ts'

const NAMES = ['ann', 'bartholomew', 'çelik']
const QUERY = `insert into "orders" (${'"a_column", '.repeat(60)}"id") values ($1)`
const json = (body: unknown): Error => new Error(JSON.stringify(body))
const wrapped = (message: string, cause: string): Error => new Error(message, { cause: new Error(cause) })

type Throw = (cause: string, name: string) => Error

/** Creates six dead letters: one for each combination of three customer names and two error causes. */
async function openDead(causes: readonly string[], errorOf: Throw) {
  const shop = openWiredShop()
  shop.handle = ({ event }) => {
    throw errorOf(causes[Number(event.key) % 2] ?? '', NAMES[Number(event.key) % 3] ?? '')
  }
  await shop.order([0, 1, 2, 3, 4, 5])
  return shop
}

const CARD = ['card_expired', 'card_blocked']
const SQL = ['deadlock detected', 'duplicate key']

it.each<[string, readonly string[], Throw]>([
  ['JSON', CARD, (code, name) => json({ code, name })],
  [
    'an HTTP status followed by nested JSON',
    CARD,
    (code, id) => new Error(`402 ${JSON.stringify({ error: { decline_code: code, id } }, null, 2)}`),
  ],
  ['JSON with a sentence', ['has expired', 'is blocked'], (why, name) => json({ message: `Card "${name}" ${why}` })],
  ['JSON with a numeric code', ['21211', '21610'], (code, name) => json({ code: Number(code), amount: name.length })],
  ['JSON with a list', CARD, (code, name) => json({ errors: [code], users: [name, name] })],
  ['JSON with a long code', ['ERR_40001', 'ERR_40002'], (code, name) => json({ code, name })],
  [
    'JSON that also has fields such as promoCode',
    CARD,
    (code, name) => json({ code, promoCode: name, country_code: name }),
  ],
  ['JSON with a summary', CARD, (code, name) => json({ error_summary: code, jobTitle: name })],
  ['JSON inside JSON', CARD, (code, name) => json({ body: JSON.stringify({ code, name }) })],
  ['JSON that is cut off', CARD, (code, name) => json({ code, trace: name.repeat(200) })],
  ['util.inspect output', CARD, (code, name) => new Error(`{ code: '${code}', name: '${name}' }`)],
  ['a long SQL query', SQL, (why, name) => wrapped(`Failed query: ${QUERY} ${name}`, `${why} "${name}"`)],
  [
    'a long SQL query with literal values',
    SQL,
    (why, name) => wrapped(`update t set a = '${name}', ${'b = c, '.repeat(90)}`, why),
  ],
  ['long Japanese text', SQL, (why) => wrapped('注文'.repeat(200), why)],
])('listDeadLetters groups dead letters by cause if the error message is %s', async (_, causes, errorOf) => {
  const { direct } = await openDead(causes, errorOf)
  const { groups, items } = await listDeadLetters(direct)
  expect(
    causes.map((cause) => groups.filter(({ failure }) => failure.includes(cause)).map(({ count }) => count)),
  ).toEqual([[3], [3]])
  for (const { reason } of items) expect(Buffer.byteLength(reason)).toBeLessThanOrEqual(512)
  for (const { failure } of groups)
    expect(await redrive(direct, { select: { failure }, ...ANN })).toMatchObject({ done: 3 })
})

const REQUEST_IDS: Readonly<Record<string, string>> = {
  ann: 'req_AbCdEfGhIjKlMn',
  bartholomew: 'req_zyxwvutsrqponM',
  çelik: 'req_Ab3dEfGhIjKlMn',
}

it.each<[string, (cause: string, id: string) => Error]>([
  ['brackets', (cause, id) => new Error(`[${id}] ${cause}`)],
  ['a path', (cause, id) => new Error(`GET /requests/${id}/log: ${cause}`)],
  ['the last word of a sentence', (cause, id) => new Error(`${cause} in ${id}.`)],
  ['two places', (cause, id) => new Error(`[${id}] ${cause} in ${id}`)],
  ['a longer prefix', (cause, id) => new Error(`${cause} in cs_test_${id}`)],
  ['a message in JSON', (code, id) => json({ message: `${id} has failed`, code })],
  ['the name of a property', (code, id) => json({ [id]: { code } })],
  ['the cause', (cause, id) => wrapped('no payout', `[${id}] ${cause}`)],
  ['a shortened error', (cause, id) => wrapped(`${'1'.repeat(180)} ${id} ${QUERY}`, cause)],
])('ids with and without a digit are one kind of failure in %s', async (_, errorOf) => {
  const { direct } = await openDead(CARD, (cause, name) => errorOf(cause, REQUEST_IDS[name] ?? ''))
  const { groups } = await listDeadLetters(direct)
  expect(groups.map(({ count }) => count)).toEqual([3, 3])
  for (const { failure } of groups)
    expect(await redrive(direct, { select: { failure }, ...ANN })).toMatchObject({ done: 3 })
})

it.each([
  'req_AbCdEfGhIjKlM',
  'card_authenticationrequired',
  'error_AUTHENTICATIONREQUIRED',
  'Stripe_AuthenticationRequired',
  'ERR_auth_AuthenticationRequired',
  'auth_AuthenticationRequired_again',
  'ProvisionedThroughputExceededException',
])('%s is not taken for an id', (word) => {
  expect(failureKind(`Error: ${word}`)).toBe(`Error: ${word}`)
})

it('a printed kind selects its dead letters, whether their ids have a digit or not', async () => {
  const failure = 'Error: [#] order # {code:card_expired}'
  const errorOf: Throw = (code, name) => new Error(`[${REQUEST_IDS[name]}] order 17 ${JSON.stringify({ code })}`)
  const { direct } = await openDead(CARD, errorOf)
  expect(await redrive(direct, { select: { failure }, dryRun: true, ...ANN })).toMatchObject({ planned: 3 })
})

it("a worker keeps the error's `cause` when it truncates a long error message", () => {
  for (let length = 400; length < 600; length += 1) {
    const answer = deadLetterResult(
      'accounting/store-invoice',
      thrownReason(wrapped('q'.repeat(length), 'deadlock detected')),
    )
    expect('reason' in answer && failureReason(answer.reason)).toMatch(
      /^accounting\/store-invoice: .*deadlock detected$/,
    )
  }
})
