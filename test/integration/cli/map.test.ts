import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { describeLargeChart, toMermaid } from '../../../src/cli/map/mermaid.ts'
import { describeMap } from '../../../src/cli/map/render-map.ts'
import { render } from '../../../src/cli/report.ts'
import { CONSUMER_MARK } from '../../../src/deployment/settings.ts'
import { createSqsPublisher } from '../../../src/destination/publishers/sqs-publisher.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { createManifests } from '../../../src/ledger/manifests/dynamo-manifests.ts'
import { showMap } from '../../../src/ops/index.ts'
import { deriveMap } from '../../../src/ops/map/derived-map.ts'
import { consumerFromOutline } from '../../../src/ops/map/read-map.ts'
import { whoGets } from '../../../src/ops/map/who-gets.ts'
import { createSweeper } from '../../../src/relay/index.ts'
import { runCommand } from '../../support/command-line.ts'
import { startLossySystem } from '../../support/setups/lossy-system.ts'

const QUIET = { info: () => {}, warn: () => {}, error: () => {} }
const rowsIn = (out: string) =>
  Array.from(out.matchAll(/^│ (.*) │$/gm), ([, row = '']) => row.replace(/ *│ */g, ' | ').trim()).slice(1)
const print = (map: ReturnType<typeof whoGets>) => render(describeMap(map), { width: 200, systemFlags: '' })

/**
 * Sets up three consumers. `payment` and `shipping` have handled an event, and `mail` has not. No route leads directly
 * to `shipping`.
 */
async function openShop() {
  const paid = { source: 'payment', type: 'order.paid', data: {} }
  const charge = on('order.placed', 'charge', (_, ctx) => ctx.commit([], { events: [paid] }))
  const world = await startLossySystem({
    payment: { handlers: [charge, on('order.lost', 'refund', () => {})] },
    shipping: { handlers: [on('order.paid', 'ship', () => {})] },
    mail: { handlers: [on('order.shipped', 'notify', () => {})] },
  })
  await world.deliver({})
  const { dynamo: client, sqs, outboxTable: tableName, consumers } = world.system
  const [payment, , mail] = consumers.map(({ queueUrl }) => createSqsPublisher({ client: sqs, queueUrl }))
  const { queueUrl: _, ...bus } = createSqsPublisher({ client: sqs, queueUrl: world.queue.url, name: 'Bus' })
  const routes = [
    { source: 'shop', type: ['order.placed', 'order.returned'], to: payment },
    { type: 'order.shipped', to: mail },
    { source: 'payment', to: bus },
    { type: 'order.viewed', to: [] },
  ] as never
  const sweep = () =>
    createSweeper({ client, tableName, routes, logger: QUIET })({}, { getRemainingTimeInMillis: () => 60_000 })
  const outline = { name: 'jobs', handlers: [{ name: 'resize', types: ['photo.added'] }], ignore: [] }
  await createManifests(world.ledger, 86_400)({ outline, version: 'v1' })
  return { ...world, sweep }
}

it('`map` lists the handlers that receive each event type in a deployed system', async () => {
  const world = await openShop()
  await world.sweep()
  const system = {
    ...world.system,
    dynamo: world.dynamoWith((name) => expect(name).toMatch(/^(Query|Scan)$/), { mayBeUnmet: true }),
  }
  const bus = 'all types from payment | Bus (consumers not known)'
  const out = print(await showMap(system))
  expect(rowsIn(out)).toEqual([
    'order.lost | no route | payment/refund',
    `order.lost | ${bus}`,
    'order.paid | perhaps through a bus or topic | shipping/ship',
    `order.paid | ${bus}`,
    'order.placed | from shop | payment/charge',
    `order.placed | ${bus}`,
    'order.returned | from shop | payment (has no handler)',
    `order.returned | ${bus}`,
    'order.shipped | from any source | mail (handler not known)',
    `order.shipped | ${bus}`,
    `order.viewed | ${bus}`,
    'photo.added | none: a worker | jobs/resize',
    `photo.added | ${bus}`,
    `(any other) | ${bus}`,
  ])
  expect(out).toContain('! No route of this outbox sends order.lost to payment,')
  expect(out).toContain('! payment gets order.returned, but has no handler')
  expect(out).toContain('mail: Its handlers are not known: it has had no event yet')

  const ofShop = await showMap(system, { source: 'shop', types: ['order.*ed', 'order.paid', 'typo', 'cart.*'] })
  expect(Object.fromEntries(ofShop.types.map(({ type, handled }) => [type, handled]))).toEqual({
    'order.placed': 'yes',
    'order.returned': 'no',
    'order.shipped': 'unknown',
    'order.viewed': 'no',
    'order.paid': 'no',
    typo: 'no',
  })
  expect(ofShop.types.find(({ type }) => type === 'order.paid')?.writtenBy).toEqual(['payment/charge'])
  expect(print(ofShop)).toMatch(/! No handler gets order.paid, typo from shop\. .* dead letter after an hour/)
  expect(print(ofShop)).toContain("No known type from shop fits 'cart.*'.")
  expect(rowsIn(print(ofShop))).toContain('order.viewed | from any source | none: it is dropped')
  // order.lost and order.paid are omitted, because they only match routes for other sources.
  expect((await showMap(system, { source: 'shop' })).types.map(({ type }) => type)).toEqual([
    'order.placed',
    'order.returned',
    'order.shipped',
    'order.viewed',
    'photo.added',
  ])
  const ofWorker = async (options: object) =>
    (await showMap(system, { types: ['photo.added'], ...options })).types[0]?.handled
  expect([await ofWorker({}), await ofWorker({ source: 'shop' })]).toEqual(['yes', 'unknown'])
  await expect(showMap(system, { types: 'a' as never })).rejects.toMatchObject({ code: 'INVALID_SETTING' })
})

it('`map` gives a partial result when DynamoDB permissions are missing', async () => {
  const world = await openShop()
  const refusing = (...denied: string[]) => ({
    ...world.system,
    dynamo: world.dynamoWith((name) => {
      if (denied.includes(name)) throw Object.assign(new Error('denied'), { name: 'AccessDeniedException' })
    }),
  })
  const types = ['order.placed', 'typo']
  const blind = await showMap(refusing('Query', 'Scan'), { types })
  expect(blind.types.map(({ handled }) => handled)).toEqual(['unknown', 'unknown'])
  expect(print(blind)).toContain('Not checked: the routes')
  await world.sweep()
  const map = await showMap(refusing('Scan'), { types, source: 'shop' })
  expect(map.types.map(({ handled }) => handled)).toEqual(['yes', 'no'])
  expect(map.sampled).toBe(true)
})

const folder = mkdtempSync(join(tmpdir(), 'outbox-map-'))
afterAll(() => rmSync(folder, { recursive: true }))
const file = (name: string, code: string): string => {
  writeFileSync(join(folder, name), code)
  return join(folder, name)
}

const entry = JSON.stringify(join(import.meta.dirname, '../../../src/consumer/index.ts'))

it('`map` lists event types and handlers from source files alone, without calling AWS', async () => {
  const files = [
    file('pay.mjs', "export const pay = { name: 'pay', ignore: ['b'], handlers: [{ name: 'charge', types: ['a'] }] }"),
    file(
      'ship.mjs',
      `import { createConsumer, on } from ${entry}
      export const handler = createConsumer({ name: 'shipping', handlers: [on(['a', 'c.>'], 'ship', () => {})] })
      export const other = createConsumer({ name: 'other', handlers: [on('a', 'run', () => {})] })`,
    ),
    // Imitates a custom consumer, by setting the global flag that `createLedger` sets.
    file('own.cjs', `globalThis[Symbol.for('${CONSUMER_MARK}')] = true; exports.handler = async () => {}`),
  ]
  const { code, out, err } = await runCommand(['map', ...files])
  expect(code).toEqual(0)
  expect(err).toEqual('')
  expect(rowsIn(out).filter((row) => !row.includes('own ('))).toEqual([
    'a | from any source | pay/charge',
    'a | from any source | shipping/ship',
    'b | not sent | pay (ignores it)',
    "'c.>' | from any source | shipping/ship",
  ])
  expect(rowsIn(out)).toContain('(any other) | all types from any source | own (handler not known)')
  expect(out).toContain('"c.>" looks like a pattern')
  expect(out).toMatch(/Not checked: whether other functions of\s\S+ship\.mjs\sare\sconsumers/)

  const one = await runCommand(['map', 'typo', files[0] ?? '', '--json'])
  expect(JSON.parse(one.out).types).toEqual([{ type: 'typo', handled: 'no', receivers: [], routes: [], writtenBy: [] }])
  for (const wrong of [['missing.ts'], [''], ['--json', '--mermaid'], [files[0] ?? '', '--system', 'Shop']])
    expect(await runCommand(['map', ...wrong])).toMatchObject({ code: 2, out: '' })
})

it('`map` reads the `emits` option to show which handler writes an event type', async () => {
  const { code, out } = await runCommand([
    'map',
    ...['payment', 'mail'].map((name) => `examples/three-services/${name}.ts`),
  ])
  expect(code).toBe(0)
  expect(rowsIn(out)).toContain('order.paid | no route | none')
  expect(out.match(/.* is written by .*/g)).toEqual(['order.paid is written by payment/charge.'])
})

it('`map` never invokes a Lambda handler that is not a consumer', async () => {
  const trace = join(folder, 'called')
  const job = file(
    'job.cjs',
    `exports.handler = async () => require('node:fs').writeFileSync(${JSON.stringify(trace)}, '')`,
  )
  const { code, err } = await runCommand(['map', job])
  expect(code).toEqual(2)
  expect(existsSync(trace)).toEqual(false)
  expect(err).toContain('does not export the options of createConsumer')
})

it('`map` hides AWS credentials from the source files that it imports', async () => {
  const code = (type: string) => `exports.pay = { name: 'pay', handlers: [{ name: 'charge', types: [${type}] }] }`
  const withKey = file('key.cjs', code("process.env.AWS_ACCESS_KEY_ID ?? 'none'"))
  expect(process.env['AWS_ACCESS_KEY_ID']).toBeDefined()
  expect(rowsIn((await runCommand(['map', withKey])).out)).toEqual(['none | from any source | pay/charge'])
})

it('`map` accepts two consumers with one name, and lists the second under its file', async () => {
  const files = ['charge', 'refund'].map((name) =>
    file(`${name}.cjs`, `exports.pay = { name: 'pay', handlers: [{ name: '${name}', types: ['a'] }] }`),
  )
  const { code, out } = await runCommand(['map', ...files, '--json'])
  expect(code).toBe(0)
  expect(JSON.parse(out).types[0].receivers).toMatchObject([
    { name: 'pay', status: 'handled', handlers: ['pay/charge'] },
    { name: files[1], status: 'handled', handlers: ['pay/refund'] },
  ])
})

it('`map` cannot tell which event types are handled if the consumer sets `decodeFirst`', () => {
  const outline = { name: 'old', handlers: [{ name: 'run', types: ['a'] }], ignore: [], decodeFirst: true } as const
  const map = whoGets(deriveMap([consumerFromOutline(outline)]), { types: ['a', 'b'] })
  expect(map.types.map(({ handled }) => handled)).toEqual(['unknown', 'unknown'])
  expect(print(map)).not.toContain('!')
})

it('`map` escapes special characters in event types, in both Mermaid and terminal output', () => {
  const types = ['end', 'a"]) --> x', 'two\nlines', '<b>`*größe*`#1;', 'direction TB', '\u001b[2J']
  const map = whoGets(deriveMap([consumerFromOutline({ name: 'end', handlers: [{ name: 'run', types }], ignore: [] })]))
  const lines = toMermaid(map).split('\n')
  const labels = lines.flatMap((line) => /^ {2}n\d+\(\["([\p{L}\d#; ./-]*)"\]\)$/u.exec(line)?.[1] ?? [])
  const decoded = labels.map((text) => text.replace(/#(\d+);/g, (_, code) => String.fromCodePoint(Number(code))))
  expect(decoded).toEqual(types.toSorted())
  expect(lines.slice(7, 11)).toEqual(['  subgraph c1["end"]', '    n2["end/run"]', '  end', '  n1 --> n2'])
  expect(lines.join()).not.toContain('direction TB')
  expect(rowsIn(print(map))).toContain("$'two\\x0Alines' | from any source | end/run")
})

it("`map` warns on stderr when the chart exceeds Mermaid's size limits", async () => {
  const declared = (length: number, prefix = 't') => {
    const types = Array.from({ length }, (_, n) => `${prefix}${n}`)
    return { name: 'all', handlers: [{ name: 'run', types }], ignore: [] }
  }
  const remark = (...size: Parameters<typeof declared>) =>
    describeLargeChart(toMermaid(whoGets(deriveMap([consumerFromOutline(declared(...size))]))))
  expect(remark(500)).toBeUndefined()
  expect(remark(450, 'x'.repeat(100))).toMatch(/450 arrows and \d{5} characters/)
  const { code, out, err } = await runCommand([
    'map',
    file('large.cjs', `exports.all = ${JSON.stringify(declared(501))}`),
    '--mermaid',
  ])
  expect(code).toEqual(0)
  expect(out.includes('Mermaid')).toEqual(false)
  expect(err).toMatch(/501 arrows.*--type/s)
})
