import { describe, expect, it } from 'vitest'
import { discard, redrive, replay } from '../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { RUNNERS } from '../simulator/site.ts'
import { type Deployments, type HandlerSpec, openDeployments, type Run } from './deployments.ts'

const SOON = 5 * MINUTE

const sorted = ({ effects }: Deployments): string[] => effects.toSorted()

/** Nothing is listed, and `verify` has no complaint. */
async function expectNoAlarm(site: Deployments): Promise<void> {
  expect(await site.deadLetters()).toEqual([])
  expect(await site.retries()).toEqual([])
  expect((await site.verify()).events).toEqual([])
  expect(site.violations).toEqual([])
}

describe.each(RUNNERS)('a %s', (runner) => {
  /** Writes `g1` and `g2`, and waits until the failing runs have failed once. */
  async function begin(first: readonly HandlerSpec[], ...failing: readonly string[]): Promise<Deployments> {
    const site = openDeployments({ runner, first })
    for (const run of failing) site.failing.add(run)
    site.write('g')
    site.write('g')
    await site.pass(20_000)
    return site
  }

  async function deployAndFix(site: Deployments, version: readonly HandlerSpec[]): Promise<void> {
    site.deploy(version)
    site.failing.clear()
    await site.pass(SOON)
  }

  describe('whose other handler is retrying', () => {
    it.each([
      ['a rename', ['book'], ['book-load'], ['book g1', 'book-load g2']],
      ['a split', ['book'], ['weigh', 'grade'], ['book g1', 'grade g2', 'weigh g2']],
      ['a merge', ['weigh', 'grade'], ['book'], ['book g2', 'grade g1', 'weigh g1']],
    ])('does not repeat finished work after %s', async (_, before, after, effects) => {
      const site = await begin([...before, 'mail'], 'mail g1')
      await deployAndFix(site, [...after, 'mail'])
      expect(sorted(site)).toEqual([...effects, 'mail g1', 'mail g2'].sort())
      await expectNoAlarm(site)
    })

    it('does not repeat it after two renames, or after their rollback', async () => {
      const site = await begin(['a', 'mail'], 'mail g1', 'mail g2')
      site.deploy(['b', 'mail'])
      await site.pass(SOON)
      site.deploy(['c', 'mail'])
      site.failing.delete('mail g1')
      await site.pass(80 * MINUTE)
      await deployAndFix(site, ['a', 'mail'])
      expect(sorted(site)).toEqual(['a g1', 'c g2', 'mail g1', 'mail g2'])
      await expectNoAlarm(site)
    })

    it('does not repeat finished work after its own name has changed', async () => {
      const site = await begin(['book', 'mail'], 'mail g1')
      await deployAndFix(site, ['d/book', 'mail'])
      expect(site.effects).toEqual(['book g1'])
      expect(JSON.stringify(await site.deadLetters())).toContain('c/mail began this event')

      await site.redriveAll()
      await site.pass(SOON)
      expect(sorted(site)).toEqual(['book g1', 'book g2', 'mail g1', 'mail g2'])
    })

    it('runs an added handler for the retrying and the queued event', async () => {
      const site = await begin(['book', 'mail'], 'mail g1')
      await deployAndFix(site, ['book', 'pay', 'mail'])
      expect(sorted(site)).toEqual(['book g1', 'book g2', 'mail g1', 'mail g2', 'pay g1', 'pay g2'])
      await expectNoAlarm(site)
    })

    it('goes on after a handler is removed', async () => {
      const site = await begin(['book', 'mail'], 'mail g1')
      await deployAndFix(site, ['mail'])
      expect(sorted(site)).toEqual(['book g1', 'mail g1', 'mail g2'])
      await expectNoAlarm(site)
    })
  })

  describe('whose renamed handler has begun an event, and failed,', () => {
    it('stores a dead letter that names the old name and holds the group, until one redrive runs all', async () => {
      const site = openDeployments({ runner, first: ['book'] })
      for (const group of ['g', 'h', 'g', 'h']) site.failing.add(`book ${site.write(group).name}`)
      await site.pass(20_000)
      await deployAndFix(site, ['book-load'])

      expect(site.runs.toSorted()).toEqual(['book g1', 'book h1'])
      const dead = (await site.deadLetters()).filter(({ reason }) => reason?.includes('c/book began this event'))
      expect(dead).toHaveLength(2)

      await site.redriveAll()
      await site.pass(SOON)
      expect(site.effects.filter((one) => one.includes(' g'))).toEqual(['book-load g1', 'book-load g2'])
      expect(site.effects).toHaveLength(4)
      await expectNoAlarm(site)
    })

    it('retries the redriven event like any other', async () => {
      const site = await begin(['book'], 'book g1', 'book-load g1')
      site.deploy(['book-load'])
      await site.pass(SOON)
      await site.redriveAll()
      await site.pass(SOON)
      site.failing.clear()
      await site.pass(SOON)
      expect(site.effects).toEqual(['book-load g1', 'book-load g2'])
      await expectNoAlarm(site)
    })

    it('keeps the order of the group if the rename is rolled back', async () => {
      const site = await begin(['book'], 'book g1')
      await deployAndFix(site, ['book-load'])
      await deployAndFix(site, ['book'])
      await site.operate((system) => redrive(system, { by: 'ann', select: { handler: 'c/book-load' }, as: 'c/book' }))
      await site.pass(SOON)
      expect(site.effects).toEqual(['book g1', 'book g2'])
      await expectNoAlarm(site)
    })

    it('does not let a frozen process of the old name commit after the redrive', async () => {
      const site = openDeployments({ runner, first: ['book'] })
      site.write()
      await site.pass(MINUTE)
      let frozen: Run['process'] | undefined
      site.act = ({ name, process }) => {
        if (name !== 'book') return undefined
        frozen = process
        site.scheduler.in(0, () => process.freeze(site.scheduler.now() + HOUR))
        return process.clock.sleep(1)
      }
      site.write()
      await site.until(() => frozen !== undefined, MINUTE)
      site.act = ({ process }) => {
        frozen?.thaw()
        return process.clock.sleep(5000)
      }
      site.deploy(['book-load:book'])
      await site.pass(10 * MINUTE)

      await site.redriveAll()
      await site.pass(SOON)
      expect(site.effects).toEqual(['book k1', 'book k2'])
      await expectNoAlarm(site)
    })

    it('lets the group go on after a discard', async () => {
      const site = await begin(['book'], 'book g1')
      await deployAndFix(site, ['book-load'])
      await site.operate((system) => discard(system, { by: 'ann', reason: 'booked', select: { all: true } }))
      await site.pass(SOON)
      expect(site.effects).toEqual(['book-load g2'])
    })

    it('does not skip the event after a merge, if only one of the old names has finished it', async () => {
      const site = await begin(['weigh', 'grade'], 'grade g1')
      await deployAndFix(site, ['book'])
      expect(site.effects).toEqual(['weigh g1'])
      expect(JSON.stringify(await site.deadLetters())).toContain(
        'c/weigh has finished this event, and c/grade only began it',
      )
    })

    it('does not skip it because an even older version has finished its part', async () => {
      const site = await begin(['weigh', 'mail'], 'mail g1', 'grade g1')
      site.deploy(['weigh', 'grade', 'mail'])
      await site.pass(SOON)
      await deployAndFix(site, ['book', 'mail'])
      expect(JSON.stringify(await site.deadLetters())).toContain('c/grade only began it')
    })

    it('does not take a discarded event for a finished one', async () => {
      const site = await begin(['book', 'mail'], 'book g1', 'mail g1')
      const select = { handler: 'c/book' }
      await site.operate((system) => discard(system, { by: 'ann', reason: 'renamed', select, retrying: true }))
      await deployAndFix(site, ['book-load', 'mail'])
      expect(JSON.stringify(await site.deadLetters())).toContain('c/book began this event')
    })
  })

  it('runs each event once in a canary of two hours, in which both names get its retries', async () => {
    const old = ['book', 'mail']
    const site = openDeployments({ runner, first: old })
    site.write()
    await site.pass(MINUTE)
    site.deploy(old, ['book-load:book', 'mail'])
    for (let n = 0; n < 40; n++) {
      site.failing = new Set([site.write(), site.write(), site.write()].map(({ name }) => `mail ${name}`))
      await site.pass(3 * MINUTE)
    }
    await deployAndFix(site, ['book-load:book', 'mail'])

    expect(new Set(site.runs.map((run) => run.split(' ')[0]))).toEqual(new Set(['book', 'book-load', 'mail']))
    expect(site.effects).toHaveLength(2 * 121)
    expect(new Set(site.effects).size).toBe(2 * 121)
    await expectNoAlarm(site)
  })

  it.each([
    ['a handler', 'book-load:book'],
    ['the whole consumer', 'd/book'],
  ])('runs each event once while two names of %s overlap under load', async (_, renamed) => {
    const old = ['book']
    const site = openDeployments({ runner, first: old })
    site.act = ({ process }) => process.clock.sleep(700)
    for (let n = 0; n < 120; n++) {
      if (n === 20) site.deploy(old, [renamed])
      site.write(n % 2 === 0 ? `g${n % 6}-` : undefined)
      await site.pass(500)
    }
    await site.pass(SOON)

    expect(new Set(site.rows().flatMap(({ name, runs }) => (runs > 0 ? name : []))).size).toBe(2)
    expect(site.effects).toHaveLength(120)
    expect(new Set(site.effects).size).toBe(120)
    expect(await site.retries()).toEqual([])
  })

  it('gives a full queue to different work that replaces a handler, after a wait of 10 seconds', async () => {
    const site = await begin(['book'])
    site.deploy(['pay'])
    const names = Array.from({ length: 30 }, (_, n) => site.write(`h${n % 3}-`).name)
    // A worker takes 3 seconds to restart, and polls at least every 5.
    expect(await site.until(() => site.runs.length > 2, 20_000)).toBe(true)
    await site.pass(SOON)
    expect(site.effects.slice(2).sort()).toEqual(names.map((name) => `pay ${name}`).sort())
    await expectNoAlarm(site)
  })

  it('completes a canary that adds a handler', async () => {
    const old = ['book']
    const site = await begin(old)
    site.deploy(old, ['book', 'pay'])
    for (let n = 0; n < 20; n++) {
      site.write()
      await site.pass(3 * MINUTE)
    }
    await deployAndFix(site, ['book', 'pay'])
    const { name } = site.write()
    await site.pass(SOON)

    expect(site.effects.filter((one) => one.startsWith('book'))).toHaveLength(23)
    expect(site.effects).toContain(`pay ${name}`)
    expect(site.logs.join()).not.toContain('another name')
    await expectNoAlarm(site)
  })
})

describe('a consumer that claims the next event early', () => {
  it('skips the duplicates in a batch that the old name has finished', async () => {
    const site = openDeployments({ runner: 'Lambda consumer', first: ['book'] })
    const finished = [site.write('g'), site.write('g')]
    await site.pass(MINUTE)
    site.deploy(['book-load'])
    site.write('h')
    await site.pass(MINUTE)

    for (const event of finished) {
      site.write('g')
      site.duplicate(event)
    }
    await site.pass(SOON)
    expect(site.effects).toEqual(['book g1', 'book g2', 'book-load h1', 'book-load g3', 'book-load g4'])
    await expectNoAlarm(site)
  })

  it('skips the parked events that the old name has finished, when their group is released', async () => {
    const handler = (name: string) => ({
      maxAttempts: 1,
      ...(name === 'book' && { onDeadLetter: 'continue' as const }),
    })
    const site = openDeployments({ runner: 'Lambda consumer', first: ['book', 'mail'], handler })
    site.failing.add('mail g1')
    const finished = [site.write('g'), site.write('g'), site.write('g')]
    await site.pass(MINUTE)
    site.deploy(['book-load', 'mail'])
    site.write('g')
    for (const event of finished.slice(1)) site.duplicate(event)
    site.write('g')
    await site.pass(2 * HOUR)
    expect((await site.deadLetters()).filter(({ handler }) => handler === 'c/book-load')).toHaveLength(4)

    site.failing.clear()
    await site.redriveAll()
    await site.pass(SOON)
    const booked = site.effects.filter((one) => one.startsWith('book'))
    expect(booked).toEqual(['book g1', 'book g2', 'book g3', 'book-load g4', 'book-load g5'])
    expect(site.effects).toHaveLength(10)
    await expectNoAlarm(site)
  })
})

it('`redrive --as` keeps the place of a parked event whose duplicate was parked under the new name', async () => {
  const site = openDeployments({ runner: 'Lambda consumer', first: ['book'], handler: () => ({ maxAttempts: 1 }) })
  site.failing.add('book g1')
  site.write('g')
  const second = site.write('g')
  site.write('g')
  await site.pass(MINUTE)
  site.deploy(['book-load'])
  site.duplicate(second)
  await site.pass(MINUTE)

  await site.operate((system) => redrive(system, { by: 'ann', select: { handler: 'c/book' }, as: 'c/book-load' }))
  await site.pass(SOON)
  expect(site.effects).toEqual(['book-load g1', 'book-load g2', 'book-load g3'])
  await expectNoAlarm(site)
  expect(site.ledger.items().filter((item) => item['data'] !== undefined)).toEqual([])
})

it('a third name does not run an event that `redrive --as` has sent to the second', async () => {
  const handler = () => ({ maxAttempts: 1 })
  const site = openDeployments({ runner: 'Lambda consumer', first: ['a:book'], handler, isStandard: true })
  site.failing.add('a k1')
  const event = site.write()
  await site.pass(MINUTE)
  site.deploy(['b:book'])
  site.write()
  await site.pass(MINUTE)
  site.deploy(['c:book'])
  site.write()
  await site.pass(MINUTE)

  await site.operate((system) => redrive(system, { by: 'ann', select: { handler: 'c/a' }, as: 'c/b', force: true }))
  site.duplicate(event)
  await site.pass(MINUTE)
  site.deploy(['b:book'])
  await site.pass(20 * MINUTE)
  expect(site.effects).toEqual(['book k2', 'book k3', 'book k1'])
})

it('a replay runs an event that the new name has skipped', async () => {
  const site = openDeployments({
    runner: 'Lambda consumer',
    first: ['book', 'mail'],
    handler: () => ({ replayable: true }),
  })
  site.failing.add('mail g1')
  const { id } = site.write('g')
  await site.pass(20_000)
  site.deploy(['pay', 'mail'])
  site.failing.clear()
  await site.pass(SOON)
  expect(site.effects).toEqual(['book g1', 'mail g1'])

  await site.operate((system) => replay(system, { by: 'ann', events: [{ id }], handlers: ['c/pay'] }))
  await site.pass(SOON)
  expect(site.effects).toEqual(['book g1', 'mail g1', 'pay g1'])
})

it("a worker's redrive does not repeat a renamed handler, even after its ledger row has expired", async () => {
  const site = openDeployments({ runner: 'worker', first: ['book', 'mail'], handler: () => ({ maxAttempts: 1 }) })
  site.failing.add('mail g1')
  site.write('g')
  await site.pass(MINUTE)
  site.failing.clear()
  const restarted = site.restart(40 * DAY)
  site.deploy(['book-load', 'mail'])
  await restarted
  await site.redriveAll()
  await site.pass(SOON)
  expect(site.effects).toEqual(['book g1', 'mail g1'])
})
