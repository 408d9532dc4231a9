import { execFileSync } from 'node:child_process'
import { afterAll, expect, it } from 'vitest'
import { runCommand } from '../../support/command-line.ts'
import { startDynamo } from '../../support/services/dynamo.ts'
import { createRecorder } from '../../support/setups/lossy-system.ts'
import { startSystemWithCli } from '../../support/setups/system-with-cli.ts'

const engine = await startDynamo()
afterAll(engine.stop)

async function openShop() {
  const recorder = createRecorder()
  const shop = await startSystemWithCli(engine.client, { shop: { handlers: [recorder.handler('pay')] } })
  return { ...shop, ...recorder, show: (...args: string[]) => runCommand(['show', ...args, ...shop.where]) }
}

/** Returns the arguments of the suggested command on the last line of `out`, as bash parses them. */
function nextArguments(out: string): string[] {
  const line = out.trimEnd().split('\n').at(-1)?.replace('dynamodb-outbox', "printf '%s\\0'") ?? ''
  return execFileSync('bash', ['--norc', '-c', line], { encoding: 'utf8' }).split('\0').slice(0, -1)
}

it.each([
  ['is plain ASCII', 'customer-9'],
  ['has spaces, a quote and Unicode control characters', "São Paulo/o'Neil \u202e 顧客"],
  ['looks like a flag', '--all'],
])('`show --group` prints a working next-page command for a group whose name %s', async (_, group) => {
  const shop = await openShop()
  shop.retrying.add('pay order/2')
  const ids = []
  for (const n of [1, 2, 3]) ids.push(await shop.write({ source: 'Web Shop', key: `order/${n}`, group, data: 'zoe' }))
  await shop.run()
  const first = await shop.show('Web Shop', '--group', group, '--limit', '2')
  expect(first).toMatchObject({ code: 0, err: '' })
  expect(first.out).toMatch(
    new RegExp(`${ids[0]} │ relayed.*order/1.*shop/pay +handled.*${ids[1]}.*shop/pay +retrying: Error: down`, 's'),
  )
  expect(first.out).not.toMatch(new RegExp(`${ids[2]}|zoe|\u202e`))
  const second = await runCommand(nextArguments(first.out))
  expect(second.out).toMatch(
    new RegExp(`${ids[2]}.*shop/pay +not started.*1 event of group.*1\\s+is\\s+not\\s+finished\\.\n$`, 's'),
  )
  expect((await shop.show('Web Shop', '--group', group, '--limit', '2', '--page', '2')).out).toBe(second.out)
  expect((await shop.show('Web Shop', '--group', group, '--data')).out.match(/zoe/g)).toHaveLength(3)
  const { events } = JSON.parse((await shop.show('Web Shop', '--group', group, '--json')).out)
  expect(events.map(({ id }: { id: string }) => id)).toEqual(ids)
  const one = await shop.show('Web Shop', '--group', group, '--sequence', String(events[2].sequence))
  expect(one.out).toMatch(/not finished by +shop\/pay\n.*handler +shop\/pay\n +status +not started\n/s)
})

it('`show --group` explains that an empty result may be due to expired outbox rows', async () => {
  const { code, out } = await (await openShop()).show('shop', '--group', 'a\u001b[2Jb')
  expect(code).toBe(0)
  expect(out).toMatch(/^Found no events of group \$'a\\x1B\[2Jb' of shop\..*rows have expired/s)
})

it('`show` rejects invalid --after and --limit flags before printing any output', async () => {
  const shop = await openShop()
  for (const [line, text] of [
    ['shop --group g --after x', '--after must be a whole number'],
    ['shop --group g --limit 0', '--limit must be'],
    ['shop order/1 --after 3', '--after needs --group'],
    ['shop --group g --sequence 1 --after 3', '--after needs --group'],
  ] as const)
    expect(await shop.show(...line.split(' '))).toEqual({ code: 2, out: '', err: expect.stringContaining(text) })
})

it('`show` says that it could not check the handlers of a consumer that has never run', async () => {
  const shop = await openShop()
  await shop.write({ key: 'order/1', group: 'g' })
  await shop.relayPending()
  for (const name of [['order/1'], ['--group', 'g']]) {
    const { code, out } = await shop.show('shop', ...name)
    expect(code).toEqual(0)
    expect(out).toEqual(expect.stringContaining('Not checked: which handlers of shop have not started'))
  }
})
