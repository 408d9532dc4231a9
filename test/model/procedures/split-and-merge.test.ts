import { describe, expect, it } from 'vitest'
import { MINUTE } from '../../support/durations.ts'
import { firstId, openRenaming, printed, RUNNERS, type Spec } from './renaming.ts'

describe.each(RUNNERS)('in a %s', (runner) => {
  /** `charge` has finished the event `a`, and `mail` has not. Then one deployment brings the handlers `next`. */
  async function changeAfter(fault: 'failing' | 'refused', ...versions: (readonly Spec[])[]) {
    const site = await openRenaming(runner, ['charge', 'mail'])
    site.shop.app[fault].add('mail a')
    await site.write('a', 'b')
    for (const next of versions) {
      await site.deploy(next)
      if (next !== versions.at(-1)) await site.write('c')
    }
    site.shop.fix()
    await site.settle()
    return site
  }

  it('two renames in one deployment charge once, and send the mail that was retrying', async () => {
    const site = await changeAfter('failing', ['take-payment:charge', 'send:mail'])
    const { owner } = site
    expect((await site.type('dead-letters', 1)).words).toContain(
      `${owner}/charge has finished this event, and ${owner}/mail only began it`,
    )

    const kept = await (await site.read('charge', 'take-payment')).confirm(
      'redrive --handler shop/send-confirmation',
      1,
    )
    expect(kept.words).toContain(`${owner}/charge has finished it`)
    const page = await site.read('mail', 'send', { 'shop/take': `${owner}/take`, '3fa9c1d2': firstId(kept) })
    await page.confirm('discard 3fa9c1d2')
    await site.type('redrive --handler @send --yes', 1)
    await site.type('redrive --handler @send --force --yes')
    await site.settle()

    expect(site.effects()).toEqual(['charge a', 'mail a', 'charge b', 'mail b'])
    await site.expectCalm()
  })

  it('a rename beside a removal charges once', async () => {
    const site = await changeAfter('failing', ['take-payment:charge'])
    const kept = await site.type('redrive --all --yes', 1)
    const names = { 'shop/take': `${site.owner}/take`, '3fa9c1d2': firstId(kept) }
    await (await site.read('mail', '', names)).confirm('discard 3fa9c1d2')
    if (runner === 'worker') await site.type(`redrive ${firstId(kept)} --yes`)
    await site.settle()
    await (await site.read('mail', '')).confirm('discard --handler')

    expect(site.effects()).toEqual(['charge a', 'charge b'])
    await site.expectCalm()
  })

  it('a merge keeps the dead letter of one part, until --force accepts that the other is repeated', async () => {
    const site = await changeAfter('refused', ['both:mail+charge'])
    const kept = await (await site.read('mail', 'both')).confirm('redrive --handler shop/confirm --as', 1)
    expect(kept.words).toContain(`${site.owner}/charge has finished it`)
    await site.type('redrive --handler @charge --as @both --yes')
    await site.settle()
    expect(site.effects()).toEqual(['charge a'])

    await site.type('redrive --handler @mail --as @both --force --yes')
    await site.settle()
    expect(site.effects().sort()).toEqual(['charge a', 'charge a', 'charge b', 'mail a', 'mail b'])
    await site.expectCalm()
  })

  it('a merge that follows the guide from its start needs no flag', async () => {
    const site = await openRenaming(runner, ['charge', 'mail'])
    site.shop.app.refused.add('mail a')
    await site.write('a', 'b')
    const page = await site.read('mail', 'both')
    page.says('their dead letters, and let their parked events run')
    site.shop.fix()
    await site.type('redrive --all --yes')
    await site.settle()

    await site.deploy(['both:mail+charge'])
    await site.write('c')
    await page.confirm('redrive --handler shop/confirm --as')
    await page.confirm('redrive --handler shop/send-confirmation')
    expect(site.effects().sort()).toEqual(['charge a', 'charge b', 'charge c', 'mail a', 'mail b', 'mail c'])
    await site.expectCalm()
  })

  it('the last step of the guide leaves a dead letter that the redrive has kept', async () => {
    const site = await changeAfter('refused', ['both:mail+charge'])
    const page = await site.read('mail', 'both')
    await page.confirm('redrive --handler shop/confirm --as', 1)
    await page.confirm('redrive --handler shop/send-confirmation')
    expect((await page.confirm('discard --handler', 1)).words).toContain(`Redrive it with --as ${site.owner}/both`)

    for (const flags of ['', ' --retrying --parked'])
      expect((await site.type(`discard --handler @mail --reason gone${flags}`)).words).toContain('1 dead letter')
    await site.type('redrive --handler @mail --as @both --force --yes')
    await site.settle()
    expect(site.effects()).toContain('mail a')
  })

  it.each([
    ['is still deployed', ['charge', 'mail']],
    ['has no new name', ['charge']],
  ])('`discard --retrying` drops the dead letter of a handler that %s', async (_, next) => {
    const site = await changeAfter('refused', next)
    const { words } = await site.type('discard --handler @mail --retrying --reason gone --yes')
    expect(words).toContain('1 dead letter discarded')
  })

  it('a merged handler runs an event once that was dead in both old names', async () => {
    const site = await openRenaming(runner, ['charge', 'mail'])
    for (const run of ['charge a', 'mail a']) site.shop.app.refused.add(run)
    await site.write('a', 'b')
    await site.deploy(['both:mail+charge'])
    site.shop.fix()
    for (const old of ['mail', 'charge']) {
      await site.type(`redrive --handler @${old} --as @both --yes`)
      await site.settle()
    }
    expect(site.effects().sort()).toEqual(['charge a', 'charge b', 'mail a', 'mail b'])
    await site.expectCalm()
  })

  it('a plain rename beside a handler that has finished the event needs no flag', async () => {
    const site = await changeAfter('refused', ['charge', 'send:mail'])
    expect((await site.type('redrive --handler @mail --as @send')).words).toContain(`redriven as ${site.owner}/send`)
    await site.type('redrive --handler @mail --as @send --yes')
    await site.settle()
    expect(site.effects()).toEqual(['charge a', 'mail a', 'charge b', 'mail b'])
    await site.expectCalm()
  })

  it('a plain rename needs no flag if the handler that has finished the event was removed before', async () => {
    const site = await changeAfter('refused', ['mail'], ['send:mail'])
    expect((await site.type('redrive --handler @mail --as @send')).words).not.toContain('kept')
  })

  describe('`status` after a rename', () => {
    async function expectNext(site: Awaited<ReturnType<typeof changeAfter>>, command: string): Promise<void> {
      const status = await site.type('status', 1)
      expect(status.words).not.toMatch(/throttled|messages are gone/)
      const [next = ''] = /(?<=Next: dynamodb-outbox ).*/.exec(status.out) ?? []
      expect(next).toContain(command.replaceAll('@', `${site.owner}/`))
      await site.shop.type(`${next} --yes`)
      await site.settle()
    }

    it('with a dead letter prints the redrive that ends it', async () => {
      const site = await changeAfter('refused', ['charge', 'send:mail'])
      await expectNext(site, 'redrive --handler @mail --as @send')
      expect(site.effects()).toEqual(['charge a', 'mail a', 'charge b', 'mail b'])
      await site.expectCalm()
    })

    it.each([
      ['has failed', false, ['charge a', 'mail a', 'charge b', 'mail b']],
      ['has succeeded', true, ['charge a', 'charge b', 'mail b']],
    ])('with a retry says to look up its call, which %s', async (_, hasSucceeded, effects) => {
      const site = await changeAfter('failing', ['charge', 'send:mail'])
      const status = await site.type('status', 1)
      expect(status.words).toMatch(/does its work now, [^!]*look up its calls first[^!]*step 3 of "Rename a handler"/)
      expect(status.words).toContain('Next: dynamodb-outbox dead-letters --each')
      expect(printed(status, 'redrive')).toEqual([])

      const id = firstId(await site.type('dead-letters --each', 1))
      if (hasSucceeded) await site.type(`discard ${id} --handler @send --unfinished --reason sent --yes`)
      await site.type('redrive --handler @send --yes')
      await site.settle()
      expect(site.effects()).toEqual(effects)
    })

    it('names the last step once only the old retry is left, and prints no discard', async () => {
      const site = await changeAfter('failing', ['charge', 'send:mail'])
      await site.type('discard --handler @send --reason sent --yes')
      await site.settle()
      const status = await site.type('status', 1)
      expect(status.words).toContain('step 4 of "Rename a handler"')
      expect(printed(status, 'discard')).toEqual([])
    })
  })
})

describe('a handler with a dead letter is split', () => {
  async function split(runner: (typeof RUNNERS)[number]) {
    const site = await openRenaming(runner, ['notify:mail+sms'])
    site.shop.app.refused.add('mail a')
    await site.write('a', 'b')
    await site.deploy(['mail', 'sms'])
    site.shop.fix()
    return site
  }
  const ALL = ['mail a', 'mail b', 'sms a', 'sms b']

  it('a consumer keeps it, and the printed commands run both parts once', async () => {
    const site = await split('consumer')
    expect((await site.type('status', 1)).words).toContain('If shop/mail and shop/sms do its work now')
    for (const [name, other] of [
      ['mail', 'sms'],
      ['sms', 'mail'],
    ] as const) {
      const kept = await (await site.read('notify', name)).confirm('redrive --handler shop/confirm --as', 1)
      expect(kept.words).toContain(`shop/${other} may do a part of its work`)
    }
    const twice = await site.type('redrive --handler @notify --as @mail --as @sms --yes', 2)
    expect(twice.words).toContain('only one --as')
    await site.settle()
    expect(site.effects()).toEqual([])

    const move = 'redrive --handler @notify --as @mail'
    const foreseen = printed(await site.type(move, 1), 'replay')
    expect((await site.type(`${move} --json`, 1)).out).toContain(foreseen[0])
    expect(printed(await site.type(`${move} --yes`, 1), 'replay')).toEqual(foreseen)
    await site.type(`${foreseen[0]} --yes`)
    await site.settle()
    expect(printed(await site.type(`${move} --yes`), 'replay')).toEqual([])
    await site.settle()
    await site.type(`${foreseen[0]} --yes`)
    await site.settle()
    expect(site.effects()).toEqual(ALL)
    await site.expectCalm()
  })

  it.each([
    ['by --force', true],
    ['before the undeclared version has run', false],
  ])('after a move to one part %s, --as for the other part prints its replay', async (_, isDeclared) => {
    const site = await openRenaming('consumer', ['notify:mail+sms'])
    site.shop.app.refused.add('mail a')
    await site.write('a', 'b')
    const shop = { handlers: site.handlers('mail', 'sms'), isDeclared }
    await site.shop.deploy({ consumers: { shop } }, { overlapMs: 0 })
    site.shop.fix()
    const first = await site.type(`redrive --handler @notify --as @mail --yes${isDeclared ? ' --force' : ''}`)
    expect(first.words.includes('If you have split the handler')).toBe(!isDeclared)
    await site.settle()
    await site.type('redrive --handler @notify --as @mail --yes')

    const second = await site.type('redrive --handler @notify --as @sms --yes', 1)
    expect(second.words).toContain('already moved to shop/mail')
    await site.type(`${printed(second, 'replay')[0]} --yes`)
    await site.settle()
    expect(site.effects()).toEqual(ALL)
    await site.type('redrive --handler @notify --as @sms --yes')
  })

  it('a consumer also keeps it for a part in a namesake', async () => {
    const site = await split('consumer')
    const Texts = { name: 'shop', ledgerOf: 'shop', handlers: site.handlers('sms') }
    await site.shop.deploy({ consumers: { shop: { handlers: site.handlers('mail') }, Texts } })
    const kept = await site.type('redrive --handler @notify --as @mail --yes', 1)
    expect(kept.words).toContain('shop/sms may do')

    await site.type(`${printed(kept, 'replay')[0]} --yes`)
    await site.settle()
    await site.type('redrive --handler @notify --as @mail --yes')
    await site.settle()
    expect(site.effects().sort()).toEqual(ALL)
  })

  it('a worker gives the other part a dead letter of its own, and runs both once', async () => {
    const site = await split('worker')
    await (await site.read('notify', 'sms')).confirm('redrive --handler shop/confirm --as')
    await site.settle()
    await (await site.read('notify', 'mail')).confirm('redrive --handler shop/send-confirmation')
    await site.settle()
    expect(site.effects().sort()).toEqual(ALL)
    await site.expectCalm()
  })
})

it('a handler that has always run in a namesake does not make a rename a split', async () => {
  const site = await openRenaming('consumer', ['mail'])
  await site.shop.deploy({ consumers: { Audit: { name: 'shop', ledgerOf: 'shop', handlers: site.handlers('audit') } } })
  site.shop.app.refused.add('mail a')
  await site.shop.pass(3 * MINUTE, 0)
  await site.write('a', 'b')
  await site.deploy(['send:mail'])
  site.shop.fix()
  await site.type('redrive --handler @mail --as @send --yes')
  await site.settle()
  expect(site.effects()).toEqual(['audit a', 'audit b', 'mail a', 'mail b'])
})

it.each([
  ['its first type first', ['placed', 'paid'], 0],
  ['its other type first', ['paid', 'placed'], 0],
  ['half an hour apart', ['placed', 'paid'], 30 * MINUTE],
] as const)('a held group of a handler that is split by type runs in order, if --as takes %s', async (_, names, ms) => {
  const site = await openRenaming('consumer', ['notify:mail:order.placed+order.paid'])
  site.shop.app.refused.add('mail a')
  await site.write('a', 'b:order.paid', 'c', 'd:order.paid')
  await site.deploy(['placed:mail:order.placed', 'paid:mail:order.paid'])
  await site.write('e')
  site.shop.fix()

  const first = await (await site.read('notify', names[0])).confirm('redrive --handler shop/confirm --as', 1)
  expect(first.words).toContain(`Redrive it with --as shop/${names[1]}`)
  await site.shop.pass(ms, 0)
  await (await site.read('notify', names[1])).confirm('redrive --handler shop/confirm --as')
  await site.shop.pass(10 * MINUTE, 0)

  expect(site.effects()).toEqual(['mail a', 'mail b', 'mail c', 'mail d', 'mail e'])
  await site.expectCalm()
})
