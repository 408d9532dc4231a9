import { describe, expect, it } from 'vitest'
import { MINUTE } from '../../support/durations.ts'
import type { Typed } from './harness/shell.ts'
import { firstId, openRenaming, printed, RUNNERS } from './renaming.ts'
import { WORKER_FLAGS } from './worker-shop.ts'

/* The steps of "Split a handler", as they are printed. The event `a` has failed, and `b` is behind it in its group. */

type Site = Awaited<ReturnType<typeof openRenaming>>

const NAMES = ['send-mail', 'send-sms']
const PARTS = ['send-mail:mail', 'send-sms:sms']
const ALL = ['mail a', 'mail b', 'mail c', 'sms a', 'sms b', 'sms c']

function readSplit({ shop, owner }: Site, names: Record<string, string> = {}) {
  const flags = owner === 'shop' ? '' : ` ${WORKER_FLAGS}`
  return shop.read('guides/changes.md#split-a-handler', {
    ...names,
    'shop/': `${owner}/`,
    ...Object.fromEntries(['redrive', 'dead-letters', 'discard'].map((command) => [command, command + flags])),
  })
}

/** Types a command, and adds `--out-of-order` if it keeps an overtaken event. */
async function send(site: Site, line: string): Promise<Typed> {
  const { words } = await site.shop.type(line, 'any')
  const late = words.includes('add --out-of-order') ? '--out-of-order' : ''
  return site.shop.type(`${line} ${late} --yes`, 'any')
}

/** Step 2 of "Dead letters after a split". */
async function move(site: Site): Promise<void> {
  const page = await readSplit(site)
  let moved = await page.confirm('redrive --handler shop/notify --as', 'any')

  page.says('Run the replay with `--yes`, and repeat the redrive a minute later')
  const replays = printed(moved, 'replay')
  for (const replay of replays) await send(site, replay)
  if (replays.length > 0) {
    await site.shop.pass(MINUTE, 0)
    moved = await send(site, 'redrive --handler shop/notify --as shop/send-mail')
  }

  page.says('Discard it by its id, with `--handler shop/notify`')
  const [, id] = /has discarded and would drop it: (\S+)\./.exec(moved.words) ?? []
  if (id !== undefined) await site.type(`discard ${id} --handler @notify --reason split --yes`)
}

/** The steps after the deployment, if dead letters are left. `done` has the parts whose call for the event `a` has succeeded. */
async function finishSplit(site: Site, done: readonly string[] = []): Promise<void> {
  const page = await readSplit(site)
  page.says('wait until each retry of `notify` has come due')
  await site.settle()
  const id = firstId(await page.next('dead-letters', 'any'))

  page.says('`discard <id> --handler shop/send-mail --unfinished --scan --reason "already sent"`')
  for (const name of done)
    await site.type(`discard ${id} --handler @${name} --unfinished --scan --reason "already sent" --yes`)

  await move(site)

  await site.settle()
  await page.confirm('redrive --handler shop/send-mail')
  await site.settle()
  await page.next('discard')
  await site.expectCalm()
}

describe.each(RUNNERS)('in a %s', (runner) => {
  async function openFailed(fault: 'refused' | 'failing'): Promise<Site> {
    const site = await openRenaming(runner, ['notify:mail+sms'])
    site.shop.app[fault].add('mail a')
    await site.write('a', 'b')
    return site
  }

  async function deployParts(site: Site): Promise<void> {
    await site.deploy(PARTS)
    site.shop.fix()
    await site.write('c')
  }

  it('a split needs only its four steps if its dead letters were redriven first', async () => {
    const site = await openFailed('refused')
    site.shop.fix()
    const page = await readSplit(site)
    await page.confirm('redrive --handler shop/notify')
    await site.settle()
    await deployParts(site)
    await site.settle()
    await page.next('dead-letters')
    await page.next('discard')
    await site.expectCalm()
    expect(site.effects().sort()).toEqual(ALL)
  })

  it("both parts get an event that is parked behind another handler's dead letter", async () => {
    const site = await openRenaming(runner, ['notify:mail+sms', 'charge:pay'])
    site.shop.app.refused.add('pay a')
    await site.write('a', 'b')
    await site.deploy([...PARTS, 'charge:pay'])
    await site.settle()
    const page = await readSplit(site)
    page.says('has a dead letter or a parked event, continue with')
    await move(site)

    site.shop.fix()
    await site.type('redrive --handler @charge --yes')
    await finishSplit(site)
    expect(site.effects().sort()).toEqual(['mail a', 'mail b', 'pay a', 'pay b', 'sms a', 'sms b'])
  })

  it('each part runs a held group in order if the producers are stopped', async () => {
    const site = await openFailed('refused')
    const page = await readSplit(site)
    page.says('stop the producers until the split is done')
    await site.deploy(PARTS)
    site.shop.fix()
    await finishSplit(site)
    await site.write('c')
    const runsOf = (part: string) => site.effects().filter((effect) => effect.startsWith(part))
    expect([...runsOf('mail'), ...runsOf('sms')]).toEqual(ALL)
  })

  it('each part runs a held group in order if one has discarded its first event', async () => {
    const site = await openFailed('refused')
    await site.deploy(PARTS)
    site.shop.fix()
    await finishSplit(site, ['send-mail'])
    await site.write('c')
    const runsOf = (part: string) => site.effects().filter((effect) => effect.startsWith(part))
    expect([...runsOf('mail'), ...runsOf('sms')]).toEqual(ALL.slice(1))
  })

  it('the advice for a held group names the split, and picks no part', async () => {
    const site = await openFailed('refused')
    await deployParts(site)
    for (const command of ['status', 'dead-letters']) {
      const typed = await site.type(command, 1)
      expect(typed.words).toContain('do its work now, finish the steps of "Split a handler"')
      expect(typed.words).not.toMatch(/--as|--set-aside/)
    }
  })

  it('no command suggests a redrive of an event that the former name began', async () => {
    const site = await openFailed('failing')
    await deployParts(site)
    await site.settle()
    const id = firstId(await site.type('dead-letters', 1))
    for (const command of ['status', 'dead-letters', `show ${id}`]) {
      const typed = await site.type(command, command.startsWith('show') ? 0 : 1)
      expect(typed.words).toContain('look up its calls first')
      expect(typed.words).not.toMatch(/step \d of "Rename/)
      expect(printed(typed, 'redrive')).toEqual([])
    }

    await site.type(`discard ${id} --handler @send-mail --unfinished --reason sent --yes`)
    await site.type(`redrive ${id} --yes`)
    await site.settle()
    expect(site.effects().sort()).toEqual(ALL.slice(1))
  })

  it("a part's own dead letter still gets the usual advice", async () => {
    const site = await openRenaming(runner, ['notify:mail+sms'])
    await site.write('a')
    await site.deploy(PARTS)
    site.shop.app.refused.add('mail b')
    await site.write('b', 'c')
    for (const command of ['status', 'dead-letters'])
      expect(printed(await site.type(command, 1), 'redrive'), command).not.toEqual([])
  })

  describe.each([
    ['a dead letter', 'refused'],
    ['a retry', 'failing'],
  ] as const)('with %s', (_, fault) => {
    it.each([
      ['each part runs each event once', [], []],
      ['a part does not repeat a call that has succeeded', ['send-mail'], ['mail a']],
      ['no part repeats an event whose calls have all succeeded', NAMES, ['mail a', 'sms a']],
    ])('%s', async (_, done, leftOut: readonly string[]) => {
      const site = await openFailed(fault)
      await deployParts(site)
      await finishSplit(site, done)
      expect(site.effects().sort()).toEqual(ALL.filter((effect) => !leftOut.includes(effect)))
    })
  })
})

describe('a held group of a consumer gets a new event after a split', () => {
  const MOVE = 'redrive --handler @notify --as @send-mail --yes'

  async function splitHeld() {
    const site = await openRenaming('consumer', ['notify:mail+sms'])
    site.shop.app.refused.add('mail a')
    await site.write('a', 'b')
    await site.deploy(PARTS)
    site.shop.fix()
    await site.write('c')

    const kept = await site.type(MOVE, 1)
    expect(kept.words).toContain('so decide: add --out-of-order to the replay')
    const [replay = ''] = printed(kept, 'replay')
    await site.type(`${replay} --yes`, 1)
    await site.settle()
    await site.type(MOVE, 1)
    await site.type('status', 1)
    expect(site.effects()).toEqual([])
    return { site, replay }
  }

  it('its dead letters stay until --out-of-order gives them to the other part', async () => {
    const { site, replay } = await splitHeld()
    await site.type(`${replay} --out-of-order --yes`)
    await site.settle()
    await site.type(MOVE)
    await site.settle()
    expect(site.effects().sort()).toEqual(ALL)
    await site.expectCalm()
  })

  it('or until they are discarded for the other part', async () => {
    const { site } = await splitHeld()
    const page = await readSplit(site)
    page.says('discard the event for that part as in step 1')
    const ids = site.shop.written.slice(0, 2).map(({ id }) => id)
    await site.type(`discard ${ids.join(' ')} --handler @send-sms --unfinished --scan --reason "by hand" --yes`)
    await site.type(MOVE)
    await site.settle()
    expect(site.effects()).toEqual(['mail a', 'mail b', 'mail c', 'sms c'])
    await site.expectCalm()
  })
})

it('a part that keeps the name leaves the other part without its dead letters, as the guide warns', async () => {
  const site = await openRenaming('consumer', ['notify:mail+sms'])
  site.shop.app.refused.add('mail a')
  await site.write('a')
  await site.deploy(['notify:mail', 'send-sms:sms'])
  site.shop.fix()
  const page = await readSplit(site)
  page.says('`send-sms` then never gets the dead letters')
  await page.confirm('redrive --handler shop/notify')
  await site.expectCalm()
  expect(site.effects()).toEqual(['mail a'])
})
