import { describe, expect, it } from 'vitest'
import { queuesOf, readDeployedOutboxes } from '../../../src/deployment/deployed-names.ts'
import { readJson } from '../../support/project/pages.ts'

const outbox = (outboxTable: string) =>
  JSON.stringify({ kind: 'outbox', outboxTable, relay: `${outboxTable}-relay`, sweeper: `${outboxTable}-sweeper` })
const consumer = (name: string, outboxTable?: string) =>
  JSON.stringify({
    kind: 'consumer',
    name,
    ledgerTable: `${name}-ledger`,
    queueUrl: `https://sqs/1/${name}.fifo`,
    deadLetterQueueUrl: `https://sqs/1/${name}-dead.fifo`,
    handler: `${name}-handlers`,
    outboxTable,
  })
const parameter = (name: string, value: string) => ({ name: `/dynamodb-outbox/${name}`, value })

describe('discovering deployed outboxes from SSM parameters', () => {
  const consumersOf = (...parameters: readonly ReturnType<typeof parameter>[]) =>
    readDeployedOutboxes(parameters).map(({ name, consumers }) => [name, consumers.map((one) => one.name)])
  const other = parameter('Elsewhere/Other', consumer('other'))

  it('finds consumers that are deployed in other stacks', () => {
    expect(consumersOf(parameter('Shop/Outbox', outbox('orders')), other)).toEqual([['Shop/Outbox', ['other']]])
    const { kind: _, ...names } = JSON.parse(consumer('other'))
    expect(readDeployedOutboxes([other])).toEqual([{ name: 'consumers', consumers: [names] }])
  })

  it('matches consumers to outboxes by queue URL, outbox table or stack', () => {
    const bills = JSON.parse(outbox('bills'))
    const queues = ['https://sqs/1/mail.fifo']
    const systems = consumersOf(
      parameter('Shop/Outbox', outbox('orders')),
      parameter('Shop/Orders', consumer('shop', 'orders')),
      parameter('Shop/Shipping', consumer('shipping')),
      parameter('Shop/Mail', consumer('mail', 'orders')),
      parameter('Billing/Outbox', JSON.stringify({ ...bills, queues })),
      parameter('Elsewhere/Invoices', consumer('invoices', 'bills')),
      other,
    )
    expect(systems).toEqual([
      ['Shop/Outbox', ['shop', 'shipping', 'other']],
      ['Billing/Outbox', ['mail', 'invoices', 'other']],
    ])
  })

  const MAIL = 'https://sqs/1/mail.fifo'
  const SHAPES = [{}, { includes: 1 }, { a: null }, 5, true, null, '', [], [null, 5, {}], [[]]]

  it.each<[unknown, readonly string[]]>([
    ...SHAPES.map((queues): [unknown, string[]] => [queues, []]),
    [[MAIL], [MAIL]],
    [[5, MAIL], [MAIL]],
    [MAIL, [MAIL]],
    [`https://sqs/1/a,${MAIL}`, ['https://sqs/1/a', MAIL]],
    [JSON.stringify([MAIL]), [MAIL]],
  ])('keeps an outbox and its consumers if its `queues` is %j', (queues, urls) => {
    const parameters = [
      parameter('App/Outbox', outbox('orders')),
      parameter('App/Mail', consumer('mail')),
      parameter('Billing/Outbox', JSON.stringify({ ...JSON.parse(outbox('bills')), queues })),
      parameter('Billing/Invoices', consumer('invoices')),
    ]
    const getsMail = urls.includes(MAIL)
    expect(consumersOf(...parameters)).toEqual([
      ['App/Outbox', getsMail ? [] : ['mail']],
      ['Billing/Outbox', getsMail ? ['mail', 'invoices'] : ['invoices']],
    ])
    expect(queuesOf(parameters, { name: 'Billing/Outbox', consumers: [] })).toEqual(urls)
  })

  it.each([
    'outboxTable',
    'handler',
    'handlers',
    'takes',
    'takesHash',
    'decodeFirst',
    'emits',
    'timeLimit',
    'ownFunction',
  ])('keeps a consumer whose `%s` is malformed', (field) => {
    for (const shape of SHAPES) {
      const value = JSON.stringify({ ...JSON.parse(consumer('mail')), handlers: ['mail/send'], [field]: shape })
      expect(consumersOf(parameter('App/Outbox', outbox('orders')), parameter('App/Mail', value))).toEqual([
        ['App/Outbox', ['mail']],
      ])
    }
  })

  it('flags a consumer that could belong to more than one outbox', () => {
    const sender = (table: string) =>
      JSON.stringify({ ...JSON.parse(outbox(table)), queues: ['https://sqs/1/both.fifo'] })
    const [first] = readDeployedOutboxes([
      parameter('Shop/Orders', sender('orders')),
      parameter('Shop/Bills', sender('bills')),
      parameter('Shop/Both', consumer('both')),
      parameter('Shop/Writer', consumer('writer', 'orders')),
      parameter('Shop/Reader', consumer('reader')),
      parameter('Mail/Mail', consumer('mail', 'unlisted')),
      other,
    ])
    const untied = [undefined, undefined, 'Shop/Reader', 'Mail/Mail', 'Elsewhere/Other']
    expect(first?.consumers.map((one) => one.untied)).toEqual(untied)
    const [only] = readDeployedOutboxes([parameter('Shop/Outbox', outbox('orders')), other])
    expect(only?.consumers[0]).not.toHaveProperty('untied')
  })

  it('parses the example SSM parameters in docs/reference/deployment.md', async () => {
    const shown = await readJson('docs/reference/deployment.md')
    const parameters = shown.map((value, n) => parameter(`Shop/${n}`, JSON.stringify(value)))
    expect(consumersOf(...parameters)).toEqual([['Shop/0', ['shipping']]])
  })

  it.each(['', 'not json', 'null', '[]', '{"kind":"outbox"}', '{"kind":"consumer","name":7}', '{"kind":"other"}'])(
    "skips a parameter with the malformed value '%s'",
    (value) => {
      expect(readDeployedOutboxes([parameter('A/Outbox', value), parameter('B/Outbox', outbox('b'))])).toMatchObject([
        { name: 'B/Outbox', outboxTable: 'b', consumers: [] },
      ])
    },
  )
})
