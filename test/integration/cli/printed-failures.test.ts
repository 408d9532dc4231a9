import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import { DynamoDBClient, GetItemCommand } from '@aws-sdk/client-dynamodb'
import * as v from 'valibot'
import { describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { OUT_OF_TIME } from '../../../src/base/stored-texts.ts'
import { on, permanentError } from '../../../src/consumer/index.ts'
import { failureKind } from '../../../src/ops/failure-kind.ts'
import { EXIT } from '../../support/command-line.ts'
import { freePort } from '../../support/free-port.ts'
import { typeIn } from '../../support/setups/wired-cli.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'

const TABLE_ARN = 'arn:aws:dynamodb:eu-central-1:111111111111:table/invoices'

async function readDeniedTable() {
  const Message = `User: arn:aws:sts::111111111111:assumed-role/shop/pay is not authorized to perform: dynamodb:GetItem on resource: ${TABLE_ARN}`
  const server = createServer((request, response) =>
    request.resume().once('end', () => {
      response.writeHead(400, { 'content-type': 'application/x-amz-json-1.0' })
      response.end(JSON.stringify({ __type: 'com.amazon.coral.service#AccessDeniedException', Message }))
    }),
  )
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const credentials = { accessKeyId: 'test', secretAccessKey: 'test' }
  const client = new DynamoDBClient({ endpoint, region: 'eu-central-1', credentials })
  onTestFinished(() => {
    client.destroy()
    server.close()
  })
  await client.send(new GetItemCommand({ TableName: 'invoices', Key: { pk: { S: '1' } } }))
}

const throws = (message: string) => () => Promise.reject(new Error(message))

/** What a handler does, and the words that name the cause. The kind of each failure masks them. */
const MASKED: Record<string, readonly [fail: () => unknown, cause: string]> = {
  variable: [() => (process.env['MAIL_KEY_THAT_IS_NOT_SET'] as string).trim(), "(reading 'trim')"],
  zod: [() => z.object({ currency: z.string() }).parse({}), '"path": [ "currency" ]'],
  valibot: [() => v.parse(v.object({ currency: v.string() }), {}), 'Expected "currency"'],
  port: [async () => once(connect(await freePort(), '127.0.0.1'), 'connect'), 'ECONNREFUSED 127.0.0.1:'],
  role: [readDeniedTable, `on resource: ${TABLE_ARN}`],
  // The message of a permanent error is stored as it is.
  timeout: [() => Promise.reject(permanentError(OUT_OF_TIME)), 'give it `timeoutSeconds`, or raise'],
}

const FAILURES: Record<string, () => unknown> = {
  ...Object.fromEntries(Object.entries(MASKED).map(([name, [fail]]) => [name, fail])),
  html: throws('<html>\r\n<title>Bad Gateway</title>'),
  json: throws(JSON.stringify({ error: { code: 'card_declined', message: 'No funds, or no limit' } }, null, 2)),
  spaces: throws('Der\u00a0Betrag\u3000fehlt\u2028(1\u202f000)'),
  bidi: throws('unknown name \u202eevil'),
  border: throws('a table │ in the  message'),
  plain: throws('refused'),
}

/** Each handler gets its own dead letter, because `status` prints one failure for each handler. */
async function openShop(failures: Record<string, (key: string) => unknown>, keys = ['k']) {
  const handlers = Object.entries(failures).map(([name, fail]) =>
    on('order.placed', name, async ({ key = '' }) => void (await fail(key)), { maxAttempts: 1 }),
  )
  const world = openWiredShop({ consumers: ['shop'], handlers })
  const ids = []
  for (const key of keys) {
    ids.push(await world.write({ key }))
    await world.run(1000)
  }

  const cli = (...args: string[]) => typeIn(world, args)
  const selected = async (failure: string, command = 'redrive') => {
    const { out } = await cli(command, '--failure', failure, '--reason', 'test', '--json')
    return JSON.parse(out).outcomes.map(({ handler, key }: Record<string, string>) => `${handler} ${key}`)
  }
  return { ids, cli, selected, run: world.run }
}

const words = (text: string) => text.replace(/[\s│]+/g, ' ')

describe('`dead-letters`', () => {
  it.each(Object.entries(MASKED))('names the cause of a failure: %s', async (name, [fail, cause]) => {
    const { cli } = await openShop({ [name]: fail })
    const { code, out } = await cli('dead-letters')
    expect(words(out)).toContain(cause)
    expect(out).not.toContain('such as')
    expect(code).toBe(EXIT.incomplete)

    const { groups } = JSON.parse((await cli('dead-letters', '--json')).out)
    expect(groups).toMatchObject([{ count: 1, failure: expect.not.stringContaining(cause) }])
  })

  it('prints a kind only if its reasons differ, and then also the reason of its own example', async () => {
    const { cli, ids, selected } = await openShop(
      { differs: (key) => throws(`order ${key} not found`)(), same: throws('order 9 not found') },
      ['17', '18', '19'],
    )
    const said = words((await cli('dead-letters')).out)
    expect(said).toContain(` Error: order # not found such as: Error: order 17 not found example: ${ids[0]} `)
    expect(said).toContain(`┤ Error: order 9 not found example: ${ids[0]} `)
    expect(said).toContain('6 dead letters with 2 kinds of failure.')

    expect(await selected('Error: order # not found')).toHaveLength(6)
    expect(await selected('Error: order 17 not found')).toEqual(['shop/differs 17'])
  })

  it('begins a line for the reason of the oldest dead letter, and wraps it', async () => {
    const keys = ['11', '12', '13', '14', '15', '16']
    const { cli, ids, run } = await openShop(
      { pay: (key) => throws(`order ${key} is ${'very '.repeat(20)}late`)() },
      keys,
    )
    // Once it has failed again, the first event is the newest dead letter, but may still be listed first.
    await cli('redrive', ids[0] ?? '', '--yes')
    await run(1000)

    const { out } = await cli('dead-letters')
    expect(out).toMatch(/^│ such as: Error: order 12 is very/m)
    expect(out).toContain(`example: ${ids[1]}`)
  })
})

describe('--failure', () => {
  it.each([
    ['dead-letters', /┤\n(?!.*┤\n)((?:(?!.*┤\n).*\n)+?)│ example: /],
    ['dead-letters --each', /│ shop\/\w+:(\s[\s\S]+?)│ order\.placed/],
    ['status', /│ since .*?\):(\s[\s\S]+?)│ example: /],
  ])('finds the dead letter of each failure that `%s` prints', async (command, place) => {
    const { cli, selected } = await openShop(FAILURES)
    const { out } = await cli(...command.split(' '))
    const copies = Array.from(out.matchAll(new RegExp(place, 'g')), ([, copied = '']) => copied)
    expect(copies).toHaveLength(Object.keys(FAILURES).length)

    const found = []
    for (const copied of copies) {
      const lines = copied.trimEnd().split('\n')
      const bare = lines.map((line) => line.replace(/^│|│$/g, '').trim())
      const own = await selected(copied)
      expect(own, copied).toHaveLength(1)
      for (const pasted of [bare.join(' '), bare.join('\n'), `${bare.join('\r\n')}\r\n`])
        expect(await selected(pasted), pasted).toEqual(own)
      expect(await selected(copied, 'discard')).toEqual(own)
      expect((await cli('dead-letters', '--failure', copied)).out).toContain('1 dead letter with')
      found.push(...own)
    }
    expect(found.toSorted()).toEqual(
      Object.keys(FAILURES)
        .map((name) => `shop/${name} k`)
        .toSorted(),
    )
  })

  it.each([
    ['as they are stored or grouped', (form: string) => form],
    ['as they are printed', words],
  ])('takes reasons and kinds %s', async (_, print) => {
    const { cli, selected } = await openShop(FAILURES)
    const { items } = JSON.parse((await cli('dead-letters', '--each', '--json')).out)
    expect(items).toHaveLength(Object.keys(FAILURES).length)
    for (const { handler, reason } of items)
      for (const form of [reason, failureKind(reason)])
        expect(await selected(print(form)), form).toContain(`${handler} k`)
  })

  it('matches only white space or borders exactly', async () => {
    const { selected } = await openShop({ one: throws('refused'), two: throws('not  here') })
    for (const text of ['\t', '\n', '\r\n', '   ', '\u00a0', '│', ' │ ']) expect(await selected(text), text).toEqual([])
    expect(await selected('  ')).toEqual(['shop/two k'])
  })

  it('selects no more for a saved filter with a space at an end', async () => {
    const { selected } = await openShop({
      plain: throws('status 500'),
      longer: throws('status 500 from cache'),
      wrapped: () => Promise.reject(new TypeError('fetch failed', { cause: new Error('reset') })),
    })
    expect(await selected(' 500 ', 'discard')).toEqual(['shop/longer k'])
    expect(await selected(' Error: ', 'discard')).toEqual(['shop/wrapped k'])
  })

  it('takes a gap at an end of copied text for the end of a word', async () => {
    const { selected } = await openShop({ pay: (key) => throws(`no order ${key}`)() }, ['1', '17', '21'])
    for (const text of ['order 1\n', 'order 1    │', ' Error: no order 1 '])
      expect(await selected(text), text).toEqual(['shop/pay 1'])
    expect(await selected('│ Error: no order')).toHaveLength(3)
    expect(await selected('noorder')).toEqual([])
  })

  it('takes a reason with apostrophes through a shell, as the manual says', async () => {
    const { selected } = await openShop(FAILURES)
    for (const [typed, handler] of [
      [String.raw`'undefined (reading '\''trim'\'')'`, 'variable'],
      ["'give it `timeoutSeconds`, or raise the timeout'", 'timeout'],
    ])
      expect(await selected(String(execFileSync('sh', ['-c', `printf %s ${typed}`])))).toEqual([`shop/${handler} k`])
  })

  it("does not take a handler's words for the destinations of an outbox row", async () => {
    const { selected } = await openShop({ one: throws('card'), two: throws('card (not accepted by the bank)') })
    expect(await selected('Error: card (not accepted by the bank)')).toEqual(['shop/two k'])
  })

  it.each(['dead-letters', 'redrive', 'discard --reason test'])('gets no advice to split it in `%s`', async (line) => {
    const { cli } = await openShop({ pay: throws('refused') })
    expect(words((await cli(...line.split(' '), '--failure', 'no funds, refused')).out)).not.toContain('comma')
    expect(words((await cli(...line.split(' '), '--group', 'a, b')).out)).toContain('A comma is part of a name.')
  })
})
