import { describe, expect, it } from 'vitest'
import { permanentError } from '../../../src/consumer/index.ts'
import { discard, forget, pause, readStatus, redrive, resume } from '../../../src/ops/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { RUNNERS } from '../simulator/site.ts'
import { type Deployments, type HandlerSpec, openDeployments } from './deployments.ts'

/* What a handler leaves behind when it is renamed or removed: a pause, a retry or a dead letter. */

const BY = { by: 'ann' }

const statusOf = (site: Deployments) => site.operate((system) => readStatus(system))

/** Deploys each version, and lets it get an event. */
async function deployInTurn(site: Deployments, ...versions: readonly (readonly HandlerSpec[])[]): Promise<void> {
  for (const version of versions) {
    site.deploy(version)
    site.write()
    await site.pass(MINUTE / 2)
  }
}

describe.each(RUNNERS)('in a %s', (runner) => {
  describe('a pause', () => {
    /** The last of the versions `before` is paused with the events `g1` and `g2`. */
    async function pauseAfter(name: string, ...before: readonly (readonly HandlerSpec[])[]) {
      const site = openDeployments({ runner, workers: 1, first: before[0] ?? [] })
      await deployInTurn(site, ...before)
      await site.operate((system) => pause(system, { ...BY, name }))
      await site.pass(15_000)
      site.runs.length = 0
      site.write('g')
      site.write('g')
      await site.pass(15_000)
      return site
    }

    it.each([
      ['a rename', 'c/old', [['old']], [['new']], ['c/new']],
      ['two renames', 'c/old', [['old']], [['mid'], ['new']], ['c/new']],
      ['a rename and an addition', 'c/old', [['old']], [['new'], ['new', 'extra']], ['c/new']],
      ['a split', 'c/old', [['old']], [['mail', 'sms']], ['c/mail', 'c/sms']],
      ['the rollback of a rename', 'c/new', [['old'], ['new']], [['old']], ['c/old']],
      ['a rename of the whole paused consumer', 'c', [['old']], [['d/old']], ['d/old']],
    ])('lasts through %s, until `resume`', async (_, name, before, after, heirs) => {
      const site = await pauseAfter(name, ...before)
      await deployInTurn(site, ...after)
      await site.pass(6 * MINUTE)
      expect(site.runs.filter((run) => !run.startsWith('extra'))).toEqual([])

      const { concerns } = await statusOf(site)
      expect(concerns.filter(({ kind }) => kind === 'paused')).toMatchObject([
        { text: expect.stringContaining(`. ${heirs.join(' and ')} ha`), command: `resume ${name}` },
      ])
      expect(await site.verify()).toMatchObject({ unaccounted: 0 })

      await site.operate((system) => resume(system, { name }))
      await site.until(() => heirs.every((heir) => site.runs.includes(`${heir.slice(2)} g2`)), 10 * MINUTE)
      for (const heir of heirs.map((one) => one.slice(2)))
        expect(site.runs.filter((run) => run.startsWith(`${heir} g`))).toEqual([`${heir} g1`, `${heir} g2`])
      expect(await site.deadLetters()).toEqual([])
    })

    it.each([
      ['ran beside the paused one', [['old'], ['old', 'new']], [['new']]],
      ['came after the paused one was removed', [['old', 'other']], [['other'], ['other', 'new']]],
      ['is added beside the paused one', [['old']], [['old', 'new']]],
    ])('does not stop a handler that %s', async (_, before, after) => {
      const site = await pauseAfter('c/old', ...before)
      await deployInTurn(site, ...after)
      const { name } = site.write()
      await site.pass(MINUTE)
      expect(site.runs).toContain(`new ${name}`)
      expect((await statusOf(site)).concerns.map(({ text }) => text).join()).not.toContain('its place')
    })

    it('does not let `status` advise to discard a retry that the new name has yet to get', async () => {
      const site = openDeployments({ runner, workers: 1, first: ['old'] })
      site.failing.add('old k1')
      await deployInTurn(site, ['old'])
      await site.operate((system) => pause(system, { ...BY, name: 'c/old' }))
      await deployInTurn(site, ['new'])
      await site.pass(10 * MINUTE)
      const texts = (await statusOf(site)).concerns.map(({ text }) => text).join()
      expect(texts).toContain('c/new has taken its place')
      expect(texts).not.toMatch(/discard|has not tried/)
    })
  })

  describe('the retry of a removed handler that was alone on its type', () => {
    /** The event `g1` is retrying in each of the `names`, and `g2` of another type waits behind it. */
    async function remove(names: readonly string[], { isRedriven = false } = {}) {
      const site = openDeployments({ runner, workers: 1, first: [...names, 'other::u'] })
      let isPermanent = isRedriven
      site.act = ({ name }) => {
        if (name !== 'other') throw isPermanent ? permanentError('refused') : new Error('down')
      }
      site.write('g')
      await site.pass(15_000)
      isPermanent = false
      if (isRedriven) await site.redriveAll()
      site.write('g', { type: 'u' })
      await site.pass(15_000)
      site.deploy(['other::u'])
      site.write(undefined, { type: 'u' })
      await site.pass(10_000)
      return site
    }
    const discardFor = (site: Deployments, handler: string) =>
      site.operate((system) => discard(system, { ...BY, select: { handler }, retrying: true, reason: 'removed' }))

    it.each([
      ['from its first delivery', false],
      ['from a redrive', true],
    ])('is gone after a discard, if it is %s', async (_, isRedriven) => {
      const site = await remove(['old'], { isRedriven })
      await discardFor(site, 'c/old')
      await site.pass(2 * MINUTE)
      expect(site.runs).toContain('other g2')
      await site.pass(12 * MINUTE)
      expect([await site.deadLetters(), await site.retries()]).toEqual([[], []])
    })

    it.each([
      ['nobody discards it', []],
      ['only one of two handlers has discarded it', ['c/old']],
    ])('becomes a dead letter if %s', async (_, discarded) => {
      const site = await remove(['old', 'second'])
      for (const handler of discarded) await discardFor(site, handler)
      await site.pass(14 * MINUTE)
      expect(await site.deadLetters()).toMatchObject([{ reason: expect.stringContaining('no handler takes') }])
    })
  })

  describe('the dead letter of a handler that was removed 90 days ago', () => {
    async function redriveLater(...versions: readonly (readonly HandlerSpec[])[]) {
      const handler = () => ({ maxAttempts: 1, onDeadLetter: 'continue' }) as const
      const site = openDeployments({ runner, workers: 1, first: ['old', 'other'], handler })
      site.failing.add('old g1').add('new g2')
      site.write('g')
      await site.pass(15_000)
      await deployInTurn(site, ...versions.slice(0, -1))
      await site.restart(90 * DAY)
      await deployInTurn(site, ...versions.slice(-1))
      site.write('g')
      await site.pass(MINUTE / 2)
      site.failing.clear()
      return site.operate((system) => redrive(system, { ...BY, select: { handler: 'c/new' } }))
    }

    it('does not keep the redrive of an added handler', async () => {
      expect(await redriveLater(['other'], ['other', 'new'])).toMatchObject({ done: 1, kept: 0 })
    })

    it('keeps it if that handler has taken its place', async () => {
      expect(await redriveLater(['other', 'new'])).toMatchObject({ done: 0, kept: 1 })
    })
  })

  it.each([
    ['asks for a decision if later events have overtaken them', 'g', 'decide whether', 'dead-letters --each'],
    ['advises to move them otherwise', 'h', 'move its dead letters', 'redrive --handler c/old --as c/new'],
  ])("for a former name's dead letters, `status` %s", async (_, group, text, command) => {
    const handler = () => ({ maxAttempts: 1, onDeadLetter: 'continue' }) as const
    const site = openDeployments({ runner, workers: 1, first: ['old'], handler })
    site.failing.add('old g1')
    site.write('g')
    await site.pass(15_000)
    site.deploy(['new'])
    site.write(group)
    await site.pass(MINUTE)

    const request = { ...BY, select: { handler: 'c/old' }, as: 'c/new', dryRun: true }
    expect(await site.operate((system) => redrive(system, request))).toMatchObject({ kept: group === 'g' ? 1 : 0 })
    expect((await statusOf(site)).concerns[0]).toMatchObject({ text: expect.stringContaining(text), command })
  })

  describe('a dead letter that a former name began', () => {
    async function stopAndEdit(edit: (item: Record<string, unknown>) => Record<string, unknown>) {
      const site = openDeployments({ runner, workers: 1, first: ['old'] })
      site.failing.add('old g1')
      site.write('g')
      await site.pass(15_000)
      site.deploy(['new'])
      await site.pass(2 * MINUTE)
      for (const table of [site.ledger, site.outbox])
        for (const item of table.items()) if (item['failure']?.S?.includes('began')) table.put(edit(item) as never)
      await site.pass(5000)
      return site
    }
    const adviceOf = async (site: Deployments) => (await statusOf(site)).concerns.map(({ text }) => text).join()

    it.each([
      ['by its field, whatever its reason says', (item: object) => ({ ...item, failure: { S: 'c/new: reworded' } })],
      ['by its reason, if it has no field', ({ waits: _, stop: __, ...item }: Record<string, unknown>) => item],
    ])('is recognized %s', async (_, edit) => {
      expect(await adviceOf(await stopAndEdit(edit))).toContain('look up its calls first')
    })

    it('is an ordinary one once it has failed after its redrive', async () => {
      const site = await stopAndEdit((item) => item)
      site.act = () => Promise.reject(permanentError('refused'))
      await site.redriveAll()
      await site.pass(MINUTE / 2)
      expect(await site.deadLetters()).toMatchObject([{ reason: expect.stringContaining('refused') }])
      expect(await adviceOf(site)).not.toContain('look up its calls first')
    })
  })
})

it.each([
  ['drops a pending row that the last handler of its type has finished', {}, 0],
  ['keeps such a row if a repair has returned it', { returned: { SS: ['c/gone'] } }, 1],
])('a worker %s', async (_, marks, deadLetters) => {
  const site = openDeployments({ runner: 'worker', workers: 1, first: ['old'] })
  const { key } = site.write()
  const pending = site.outbox.get(key.pk, key.sk)
  await site.pass(15_000)
  site.deploy(['other::u'])
  await site.pass(15_000)
  site.outbox.put({ ...pending, ...marks })
  await site.pass(12 * MINUTE)
  expect([site.runs, (await site.deadLetters()).length]).toEqual([['old k1'], deadLetters])
})

it('`forget` reports a message that stays in the queue, because a new name waits for the pause of its former name', async () => {
  const site = openDeployments({ runner: 'Lambda consumer', first: ['other', 'old'] })
  site.failing.add('other k1')
  const { id } = site.write()
  await site.pass(MINUTE / 2)
  await site.operate((system) => pause(system, { ...BY, name: 'c/old' }))
  site.failing.clear()
  site.deploy(['other', 'new'])
  await site.pass(5 * MINUTE)
  expect(site.runs).toEqual(['other k1', 'old k1', 'other k1'])

  const remains = async () => (await site.operate((system) => forget(system, { id }, BY))).remains
  expect(await remains()).toMatchObject([{ where: 'queue' }])
  await site.operate((system) => resume(system, { name: 'c/old' }))
  await site.pass(10 * MINUTE)
  expect(await remains()).toBeUndefined()
})
