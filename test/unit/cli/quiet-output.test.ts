import { expect, it } from 'vitest'
import { describeThrown } from '../../../src/base/thrown.ts'
import { describeStatus } from '../../../src/cli/commands/status.ts'
import { renderEntries, renderFields, renderTable, wrap } from '../../../src/cli/render.ts'
import { describeOutcomes, orderWarnings } from '../../../src/cli/render-redriven.ts'
import { notChecked, render } from '../../../src/cli/report.ts'
import { filterHints } from '../../../src/cli/selections.ts'
import { frameText } from '../../../src/ops/show/frame-text.ts'
import { judgeStatus } from '../../../src/ops/status/concerns.ts'
import { toPublicStatus } from '../../../src/ops/status/status.ts'
import { runCommand } from '../../support/command-line.ts'

const LAYOUT = { width: 80, systemFlags: '' }

function busy(ageMs: number | undefined) {
  const queue = { queueUrl: 'https://sqs/1/shop.fifo', visible: 40, inFlight: 10 }
  const none = { count: 0, capped: false }
  const consumers = [{ name: 'shop', queue, deadLetters: { queueUrl: 'https://sqs/1/dead', visible: 0, inFlight: 0 } }]
  const empty = { sweepers: [], workers: [], handlers: [], holds: [], pauses: [] }
  const facts = { at: 0, consumers, pending: none, scheduled: none, dead: none, ...empty }
  return { ...facts, ...judgeStatus(facts, [{ ...queue, name: 'shop', ageMs, isExplained: false }], {}) }
}

it.each([
  ['of unknown age', undefined],
  ['five seconds old', 5000],
  ['two minutes old', 120_000],
])('`status` reports no problem for a busy queue whose oldest message is %s', (_, age) => {
  expect(render(describeStatus(busy(age), undefined), LAYOUT)).toMatch(/^Nothing needs attention\.\n.*┘\n$/s)
})

it('`status` suggests a bad deployment as a possible cause of old SQS messages', () => {
  expect(render(describeStatus(busy(600_000), undefined), LAYOUT)).toMatch(/! a message of shop.*bad\sdeployment/s)
  expect(toPublicStatus(busy(undefined)).notes).toEqual([expect.stringMatching(/Lambda throttles it.*bad deployment/)])
})

it('the CLI merges similar "Not checked" notices about several consumers or tables into one line', () => {
  const unchecked = [
    ...['pay', 'ship', 'mail'].map(
      (name) => `how long the messages of ${name} have waited: only CloudWatch knows that`,
    ),
    ...['a', 'b'].map((name) => `the handlers in table ${name}: that needs dynamodb:Query`),
    ...[3, 4].map((n) => `${n} messages: SQS did not show them`),
  ]
  expect(notChecked({ unchecked })).toEqual([
    'Not checked: how long the messages of pay, ship, mail have waited: only CloudWatch knows that.',
    'Not checked: the handlers in table a, b: that needs dynamodb:Query.',
    'Not checked: 3 messages: SQS did not show them.',
    'Not checked: 4 messages: SQS did not show them.',
  ])
})

it('`redrive` warns of the order once, and suggests no replay', () => {
  const outcomes = [
    { id: '1', source: 'shop', group: 'sure', handler: 'shop/pay', overtaken: 'yes' },
    { id: '2', source: 'shop', group: 'unsure', handler: 'shop/pay', overtaken: 'unknown' },
    { id: '3', source: 'shop', group: 'pulled', handler: 'worker', overtaken: 'yes' },
  ] as never[]
  expect(render(orderWarnings(outcomes), { ...LAYOUT, width: 999 })).toBe(
    '! Later events of group sure of shop, group pulled of shop were handled or are on their way, and those of group unsure of shop may have been handled, so this redrive can overwrite a newer state. See "Later events" in the runbook.\n',
  )
})

it.each(['/', '\\'])('a long stack frame is truncated at the path separator "%s"', (slash) => {
  for (let length = 150; length < 200; length++) {
    const path = `/${'home/'.repeat(30)}node_modules/${'x'.repeat(length - 30)}/index.js:1:2`.replaceAll('/', slash)
    const stack = `Error: no\n    at async Mailer.send (${path})\n    at ${path}`
    const { frames } = describeThrown(Object.assign(new Error('no'), { stack }))
    expect(frames[0]).toMatch(/^async Mailer\.send \(…[/\\].*index\.js:1:2\)$/)
    expect(frames[1]).toMatch(/^…[/\\].*index\.js:1:2$/)
    expect(frames.map(frameText)).toEqual(frames)
    // Older releases stored only the last 200 characters of a frame.
    expect(frameText(`send (${path})`.slice(-200))).toMatch(/^…[/\\].*index\.js:1:2$/)
  }
})

it.each([80, 120])('CLI output wrapped to %i columns never splits an id or handler name', (width) => {
  for (const length of [20, 30, 45, 70, 129]) {
    const [id, handler] = ['3fa9c1d2-5b0e-4c47-9a53-0d1f6c2e8b74', `shop/${'h'.repeat(length - 5)}`]
    const cells = [id, handler, 'redriven']
    const outputs = [
      renderEntries(['event', 'handler', 'outcome'], [{ cells, text: `it failed in ${handler} again` }], width),
      renderTable([{ head: 'event' }, { head: 'handler', wide: true }, { head: 'outcome' }], [cells], width),
      renderFields([['owed by', cells.join(' ')]], width),
      wrap(cells.join(' '), width),
    ]
    for (const out of outputs) {
      expect(out.split(/\s+/)).toEqual(expect.arrayContaining(cells))
      for (const line of out.split('\n').filter((one) => one.length > width))
        expect(line.replace(/^\w*\s*/, '').replace(/^\//, 'shop/')).toBe(handler)
    }
  }
})

const SHOWN_IN = {
  '--with-consumer': 'verify redrive discard pause resume replay forget doctor',
  '--relay': 'map doctor console',
  '--sweeper': 'doctor console',
  '--worker-source': 'status show list search verify redrive discard forget doctor console',
}
const ALL = 'status dead-letters show list search map verify redrive discard pause resume replay forget doctor console'

it.each(Object.entries(SHOWN_IN))(
  '`--help` lists `%s` only for the commands that use the flag',
  async (flag, names) => {
    const offering: string[] = []
    for (const name of ALL.split(' ')) {
      if ((await runCommand([name, '--help'])).out.includes(`  ${flag} <`)) offering.push(name)
      const needed = { replay: ['--source', 'a', '--handler', 'a/b'], list: ['--state', 'dead'] }[name] ?? []
      // Commander reports the first unknown option, so an error about --nonsense proves that `flag` was accepted.
      expect((await runCommand([name, ...needed, flag, 'x', '--nonsense'])).err).toContain(
        "unknown option '--nonsense'",
      )
    }
    expect(offering.join(' ')).toBe(names)
  },
)

it('the command of the alarms on dead rows does not warn that one kind has no match', () => {
  const hints = (...handler: string[]) => filterHints({ handler }, [], 'repeat')
  expect(hints('relay', 'worker', 'a/b')).toEqual(['! Nothing matches --handler a/b.'])
  expect(hints('worker', 'a/b')).toHaveLength(2)
})

it('a dry run prints a failure that all events share once, and each key', () => {
  const print = (...reasons: string[]) => {
    const outcomes = reasons.map((reason, n) => ({
      id: `e${n}`,
      handler: 'a/b',
      source: 'shop',
      key: `k${n}`,
      reason,
      outcome: 'planned',
    }))
    return render(describeOutcomes(outcomes as never, 'sent'), { width: 80, systemFlags: '' }).match(/k\d|50\d/g)
  }
  expect(print('503', '503')).toEqual(['k0', 'k1', '503'])
  expect(print('503', '504')).toEqual(['503', 'k0', '504', 'k1'])
})

it.each(['HTTP 500 or 502', 'an unreadable response'])(
  'lists kept and timed-out events before many with %s',
  (fault) => {
    const event = (id: string, note?: string, outcome = 'done') => ({ id, handler: 'a/b', reason: '', outcome, note })
    const outcomes = [
      event('unmarked'),
      ...Array.from({ length: 60 }, (_, n) => event(`e${n}`, `An attempt got ${fault}`)),
      event('slow', 'An attempt timed out'),
      event('stuck', 'it could not be sent', 'kept'),
    ]
    const text = render(describeOutcomes(outcomes as never, 'redriven'), LAYOUT)
    expect(text.match(/unmarked|e0|slow|stuck/g)).toEqual(['slow', 'stuck', 'e0'])
  },
)

it('leaves out the old failure of an event that was redriven, but keeps its warning and its next page', () => {
  const print = (more: object) => {
    const outcome = { id: 'e', handler: 'a/b', reason: 'HTTP 503', outcome: 'done', ...more }
    return render(describeOutcomes([outcome] as never, 'redriven'), { width: 120, systemFlags: '' })
  }
  const warned = print({ note: 'its call may have succeeded', pages: 2 })
  expect(warned).toContain('its call may have succeeded; continues with page 3')
  expect(warned + print({})).not.toContain('503')
  expect(print({ outcome: 'planned', pages: 2 })).toContain('continues with page 3, after: HTTP 503')
})
