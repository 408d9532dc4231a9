import { describe, expect, it } from 'vitest'
import { type Handler, type HandlerOptions, on } from '../../../../src/consumer/index.ts'
import { replay, verify } from '../../../../src/ops/index.ts'
import { HOUR } from '../../../support/durations.ts'
import { otherDestination, sweep } from '../../../support/setups/aging-shop.ts'
import { typeIn } from '../../../support/setups/wired-cli.ts'
import { ANN, openWiredShop } from '../../../support/setups/wired-shop.ts'
import { upTo } from '../../../support/up-to.ts'

/* A rule that refuses ordinary repairs would always be waived. So each of these needs no flag, and exits with 0. */

const TYPES = ['placed', 'paid', 'shipped'] as const
const GROUPS = ['a', 'b', 'c']
const REPAIR = 'verify --after-seconds 0 --repair --yes'

/** An app with three types in each group, a view of two of them, and a mail handler with `'continue'`. */
function openApp() {
  const runs: { readonly handler: string; readonly group: string; readonly type: string }[] = []
  const handlersOf = (handler: string, types: readonly string[], options: HandlerOptions = {}): Handler[] =>
    types.map((one) => on(one, handler, ({ group = '', type }) => void runs.push({ handler, group, type }), options))
  const viewNamed = (name: string): Handler[] => handlersOf(name, ['placed', 'shipped'], { replayable: true })
  const core = [
    ...handlersOf('reserve', ['placed']),
    ...handlersOf('book', ['paid']),
    ...handlersOf('mail', ['placed', 'shipped'], { onDeadLetter: 'continue' }),
  ]
  const shop = openWiredShop({ handlers: [...core, ...viewNamed('view')] })

  const write = async (groups: readonly string[], types: readonly string[] = TYPES): Promise<void> => {
    for (const group of groups) for (const type of types) await shop.write({ type, group, key: `${group}/${type}` })
  }
  const handle = async (groups: readonly string[], types?: readonly string[]): Promise<void> => {
    await write(groups, types)
    await shop.run(HOUR)
  }

  return {
    shop,
    core,
    write,
    handle,
    handlersOf,
    viewNamed,
    release: async (...more: readonly Handler[]): Promise<void> => {
      shop.deploy({ handlers: [...core, ...more] })
      await handle(['first'])
    },
    /** Runs a command while the queue has new events of other groups. Returns what `handler` then runs, by group. */
    typeWhileBusy: async (line: string, handler: string) => {
      shop.skip(HOUR)
      await write(['x', 'y', 'z'], ['placed'])
      await shop.relayPending()
      runs.length = 0
      const { code, words } = await typeIn(shop, line)
      expect(code, words).toBe(0)
      await shop.run(HOUR)
      return GROUPS.map((name) =>
        runs.flatMap((run) => (run.handler === handler && run.group === name ? run.type : [])).join(),
      )
    },
  }
}

const inEachGroup = (types: string): string[] => GROUPS.map(() => types)

describe.each([
  ['mail', REPAIR, ['placed,shipped', 'shipped', 'shipped']],
  ['book', REPAIR, ['paid', 'paid', '']],
  [
    'mail',
    'replay --missing --source shop --handler c/reserve c/book c/mail c/view --yes',
    ['placed,shipped', 'shipped', 'shipped'],
  ],
])('after a purge, %s', (handler, line, expected) => {
  it(`gets the rest of each group in order from \`${line}\``, async () => {
    const app = openApp()
    await app.handle(['b', 'c'], ['placed'])
    await app.handle(['c'], ['paid'])
    for (const [n, group] of GROUPS.entries()) await app.write([group], TYPES.slice(n))
    await app.shop.relayPending()
    app.shop.queue.purge()
    expect(await app.typeWhileBusy(line, handler)).toEqual(expected)
    expect(await verify(app.shop.system, { afterSeconds: 0, onEstimate: () => true })).toMatchObject({ ok: true })
  })
})

it.each([
  ['the first type', ['placed']],
  ['two types', ['placed', 'shipped']],
  ['all types', TYPES],
])('a backfill reaches a new handler of %s, although the other handlers are ahead', async (_, types) => {
  const app = openApp()
  await app.handle(GROUPS)
  await app.release(...app.viewNamed('view'), ...app.handlersOf('total', types))
  const line = 'replay --missing --source shop --handler c/total --yes'
  expect(await app.typeWhileBusy(line, 'total')).toEqual(inEachGroup(types.join()))
})

it('a backfill sends events that the old version has just handled, while the queue is busy', async () => {
  const app = openApp()
  await app.write(GROUPS)
  await app.shop.run()
  app.shop.deploy({ handlers: [...app.core, ...app.viewNamed('view'), ...app.handlersOf('total', TYPES)] })
  await app.write(['first'], ['placed'])
  await app.shop.run()
  app.shop.send('another message')
  const { code, out } = await typeIn(app.shop, 'replay --missing --source shop --handler c/total --yes')
  expect({ code, out }).toEqual({ code: 0, out: expect.stringMatching(/^9 events replayed/) })
})

describe.each(['replay --source shop', 'replay --missing --source shop'])('`%s`', (command) => {
  async function openVersioned() {
    const app = openApp()
    await app.handle(GROUPS)
    await app.release(...app.viewNamed('view-v2'))
    return app
  }

  it('rebuilds a versioned view', async () => {
    const app = await openVersioned()
    expect(await app.typeWhileBusy(`${command} --handler c/view-v2 --yes`, 'view-v2')).toEqual(
      inEachGroup('placed,shipped'),
    )
  })

  it('finishes an interrupted rebuild', async () => {
    const app = await openVersioned()
    const stop = new AbortController()
    const options = { source: 'shop', handlers: ['c/view-v2'], missing: command.includes('missing'), ...ANN }
    const stopped = { ...options, onEstimate: () => true, signal: stop.signal, onSent: () => stop.abort() }
    expect(await replay(app.shop.system, stopped)).toMatchObject({ whole: false })
    expect(await app.typeWhileBusy(`${command} --handler c/view-v2 --yes`, 'view-v2')).toEqual(
      inEachGroup('placed,shipped'),
    )
  })
})

it.each([
  ['replay shop a/placed a/shipped --handler c/view --yes', 'view', 'placed,shipped'],
  ['replay shop a/paid --handler c/book --missing --yes', 'book', 'paid'],
])('`%s` sends the named events, although later ones have run', async (line, handler, expected) => {
  const app = openApp()
  await app.handle(['a'], ['placed'])
  await app.write(['a'], ['paid'])
  await app.shop.relayPending()
  app.shop.queue.purge()
  await app.handle(['a'], ['shipped'])
  expect(await app.typeWhileBusy(line, handler)).toEqual([expected, '', ''])
})

it('a consumer behind a topic gets the events that it has missed', async () => {
  const app = openApp()
  await app.handle(['first'])
  await app.write(GROUPS)
  await sweep(app.shop, { routes: [{ to: otherDestination(app.shop, { name: 'topic' }) }] })
  const line = 'replay --missing --source shop --handler c/reserve c/book c/mail c/view --to 30m --yes'
  expect(await app.typeWhileBusy(line, 'mail')).toEqual(inEachGroup('placed,shipped'))
})

describe.each([
  ['one group', () => 'g'],
  ['groups of five', (n: number) => `g${Math.ceil(n / 5)}`],
])('with %s, ten times the events take at most eleven times the requests', (_, groupOf) => {
  it.each([REPAIR, 'replay --missing --source shop --handler c/book --yes'])('in `%s`', async (line) => {
    const requestsFor = async (events: number): Promise<number> => {
      const { shop, handle } = openApp()
      await handle(['first'])
      for (const n of upTo(events)) await shop.write({ type: 'paid', group: groupOf(n) })
      await shop.relayPending()
      expect(shop.queue.depth().visible).toBe(events)
      shop.queue.purge()
      expect((await typeIn(shop, line)).code).toBe(0)
      expect(shop.queue.depth().visible).toBe(events)
      return shop.operator.requests.length
    }
    const [few, many] = [await requestsFor(40), await requestsFor(400)]
    expect(many).toBeLessThanOrEqual(11 * few)
  })
})
