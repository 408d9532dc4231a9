import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { type Browser, chromium, type Page } from 'playwright-core'

/**
 * `npm run test:console [-- --pictures]`: the page of `dev` and `console` in a real browser. A handler fails, its code is fixed, and the event
 * is handled. Looks for accessibility faults on every screen, and renews the screenshots of the documentation if asked to.
 */

const ROOT = join(import.meta.dirname, '../../..')
const BROWSER = process.env['CHROMIUM'] ?? '/usr/bin/chromium'
const PICTURES = join(ROOT, 'docs/images')
const MAX_PAGE_BYTES = 40_000
const AXE = createRequire(import.meta.url).resolve('axe-core/axe.min.js')
const PHONE = { width: 360, height: 740 }
const DESK = { width: 1000, height: 640 }

/** README's handler, which cannot ship tea until it is fixed. */
const handlerCode = (fixed: boolean): string => `
import { createConsumer, on } from ${JSON.stringify(join(ROOT, 'src/consumer/index.ts'))}

const ship = ({ data }) => {
  console.log('Shipping', data.item)
  if (data.item === 'tea' && !${fixed}) throw new Error('The truck is full')
}
export const handler = createConsumer({
  name: 'shop',
  handlers: [
    on('order.placed', 'ship', ship, { backoff: { firstSeconds: 300 } }),
    on('order.paid', 'invoice', ship, { maxAttempts: 1 }),
  ],
})
`

type Command = {
  readonly child: ChildProcess
  readonly url: string
  /** Resolves once the command prints this. */
  readonly says: (text: string) => Promise<void>
}

/** Starts the built command, and waits for the address that it prints. */
async function start(
  [name = '', ...args]: readonly string[],
  cwd: string,
  env: NodeJS.ProcessEnv = {},
): Promise<Command> {
  const child = spawn(process.execPath, [join(ROOT, 'dist/cli.mjs'), name, '--port', '0', ...args], {
    cwd,
    env: { ...process.env, ...env },
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  let said = ''
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    said += text
  })
  const says = async (text: string): Promise<void> => {
    while (!said.includes(text)) {
      if (child.exitCode !== null) throw new Error(`\`${name}\` has ended:\n${said}`)
      await Promise.race([once(child.stdout, 'data'), once(child, 'exit')])
    }
  }
  await says('Ctrl-C')
  return { child, url: said.match(/http:\S+#\S+/)?.[0] ?? '', says }
}

async function stop({ child }: Command): Promise<void> {
  child.kill('SIGINT')
  if (child.exitCode === null) await once(child, 'exit')
}

async function send(page: Page, fields: Readonly<Record<string, string>>): Promise<void> {
  for (const [name, value] of Object.entries(fields)) await page.locator(`.send [name=${name}]`).fill(value)
  await page.getByRole('button', { name: 'Send' }).click()
}

/** In both colour schemes, and as wide as a phone. */
async function examine(page: Page, name: string): Promise<void> {
  for (const colorScheme of ['dark', 'light'] as const) {
    await page.emulateMedia({ colorScheme })
    await page.setViewportSize(PHONE)
    const width = await page.evaluate('document.documentElement.scrollWidth')
    assert.ok(Number(width) <= PHONE.width, `${name} is ${width} pixels wide on a phone`)
    // The page's own policy lets no foreign script in; this one comes through the debugger.
    await page.evaluate(await readFile(AXE, 'utf8'))
    const { violations } = (await page.evaluate('axe.run()')) as {
      violations: { id: string; nodes: { html: string }[] }[]
    }
    const found = violations.map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html).join(' ')}`)
    assert.deepEqual(found, [], `${name}, ${colorScheme}`)
  }
  await page.setViewportSize(DESK)
  await page.evaluate('scrollTo(0, 0)')
  if (process.argv.includes('--pictures')) await page.screenshot({ path: join(PICTURES, `${name}.png`) })
  say(`${name}: no accessibility faults`)
}

async function tryDev(page: Page, folder: string, { url, says }: Command): Promise<void> {
  const shows = (text: string) => page.getByText(text).first().waitFor()
  await page.goto(url)
  assert.equal(new URL(page.url()).hash, '', 'the token stays in the address')
  for (const item of ['coffee', 'tea'])
    await send(page, { source: 'shop', type: 'order.placed', key: `order-${item}`, data: JSON.stringify({ item }) })
  for (const key of ['payment-1', 'payment-2'])
    await send(page, { source: 'shop', type: 'order.paid', key, data: '{"item":"tea"}' })
  for (const state of ['done', 'failed', 'dead']) await page.locator(`td .${state}`).first().waitFor()
  await examine(page, 'flow')

  await page.getByRole('row', { name: 'order-tea' }).getByRole('link').click()
  await shows('The truck is full')
  await shows('Shipping tea')
  await writeFile(join(folder, 'ship-order.js'), handlerCode(true))
  await says('the code has changed')
  await page.getByRole('button', { name: 'Try now' }).click()
  await page.locator('.handlers .done').waitFor()
  assert.equal(await page.locator('.timeline .failed').count(), 1)
  await page.getByRole('button', { name: 'Show the data' }).click()
  await shows('"item": "tea"')
  await examine(page, 'event')
  say('a failed event is handled after its handler was fixed')

  await page.getByRole('link', { name: 'Dead letters' }).click()
  await shows('2 × shop/invoice')
  await examine(page, 'dead-letters')
}

async function redriveInDev(page: Page): Promise<void> {
  await page.getByRole('link', { name: 'Flow' }).click()
  await page.getByRole('row', { name: 'payment-2' }).getByRole('link').click()
  await page.getByRole('button', { name: 'Redrive' }).click()
  await page.locator('.handlers .done').waitFor()
  await page.getByRole('link', { name: 'Dead letters' }).click()
  await page.getByRole('button', { name: 'Redrive …' }).click()
  await page.getByText('Send 1 dead letter again?').waitFor()
  await page.getByRole('button', { name: 'Redrive', exact: true }).click()
  await page.getByText('No dead letters.').waitFor()
  await page.getByRole('link', { name: 'Flow' }).click()
  await page.getByRole('row', { name: 'payment-1' }).locator('.done').waitFor()
  say('a cause of dead letters is redriven, and its event handled')
}

/** The same outbox, as if it were deployed: the page only reads, and has the commands for the rest. */
async function tryConsole(page: Page, folder: string): Promise<void> {
  const env = JSON.parse(await readFile(join(folder, 'env.json'), 'utf8'))
  const { OUTBOX_TABLE, LEDGER_TABLE, QUEUE_URL, DEAD_LETTER_QUEUE_URL } = env
  const consumer = `shop=${LEDGER_TABLE},${QUEUE_URL},${DEAD_LETTER_QUEUE_URL}`
  const args = ['console', 'shop', 'payment-1', '--outbox-table', OUTBOX_TABLE, '--consumer', consumer]
  const command = await start(args, folder, env)
  try {
    await page.goto(command.url)
    await page.getByText('shop/invoice gave up').waitFor()
    await page.getByText(/npx dynamodb-outbox redrive \S+ --yes --outbox-table/).waitFor()
    await page.getByRole('link', { name: 'Dead letters' }).click()
    await page.getByText(/redrive --handler shop\/invoice --failure 'Error: The truck is full'/).waitFor()
    assert.equal(await page.getByRole('button', { name: 'Redrive' }).count(), 0)
    await page.goto(command.url.replace('127.0.0.1', 'localhost'))
    await page.getByText('Open http://127.0.0.1').waitFor()
    say('console shows a deployed outbox, and changes nothing')
  } finally {
    await stop(command)
  }
}

function say(line: string): void {
  process.stdout.write(`${line}\n`)
}

async function main(): Promise<void> {
  if (!existsSync(BROWSER)) {
    say(`There is no browser at ${BROWSER}. Set CHROMIUM to the path of yours, or install one. On Debian:`)
    say('apt-get install -y --no-install-recommends chromium fonts-liberation')
    process.exitCode = 1
    return
  }
  const files = await Promise.all(
    ['index.html', 'page.css', 'page.js'].map((name) => readFile(join(ROOT, 'dist/console', name))),
  )
  const size = gzipSync(Buffer.concat(files)).length
  assert.ok(size <= MAX_PAGE_BYTES, `The page has ${size} bytes, compressed`)
  const folder = await mkdtemp(join(tmpdir(), 'outbox-console-'))
  let browser: Browser | undefined
  let dev: Command | undefined
  try {
    await symlink(join(ROOT, 'node_modules'), join(folder, 'node_modules'))
    await writeFile(join(folder, 'package.json'), '{ "type": "module" }')
    await writeFile(join(folder, 'ship-order.js'), handlerCode(false))
    const app = `require('fs').writeFileSync('env.json', JSON.stringify(process.env))`
    browser = await chromium.launch({ executablePath: BROWSER })
    dev = await start(['dev', 'ship-order.js', '--', 'node', '-e', app], folder)
    const page = await browser.newPage({ viewport: DESK })
    page.setDefaultTimeout(20_000)
    page.on('pageerror', (error) => say(`error in the page: ${error.message}`))
    await tryDev(page, folder, dev)
    await tryConsole(await browser.newPage(), folder)
    await redriveInDev(page)
  } finally {
    await browser?.close()
    if (dev !== undefined) await stop(dev)
    await rm(folder, { recursive: true, force: true })
  }
}

await main()
