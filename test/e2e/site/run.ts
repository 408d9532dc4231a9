import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync, globSync, readFileSync } from 'node:fs'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { serve } from '@hono/node-server'
import { serveStatic } from '@hono/node-server/serve-static'
import { Hono } from 'hono'
import { chromium, type Page } from 'playwright-core'
import { findCutOff } from './layout.ts'
import { findBrokenLinks, findBrokenMarkdownLinks } from './links.ts'

/** `npm run test:site`: the built site, served below a path as on GitHub Pages. `SCREENSHOTS` names a folder for pictures. */

const SITE = join(import.meta.dirname, '../../../.ci/site/dist')
const BASE = '/dynamodb-outbox/'
const DESK = { width: 1400, height: 900 }
const PHONE = { width: 375, height: 740 }
/** Where the first result of each search must lead. */
const SEARCHES = {
  order: 'docs/guides/ordering.html',
  'rate limit': 'docs/guides/rate-limits.html',
  'call an external API': 'docs/guides/external-apis.html',
  'dead letter': 'docs/operate/dead-letters.html',
  rename: 'docs/guides/changes.html#rename-a-handler',
  'delay a message for more than 15 minutes': 'docs/guides/timers.html',
  'skip retries for a permanent error': 'docs/guides/handle-events.html#stop-retries',
  'How do I get a graceful shutdown?': 'docs/guides/workers.html',
  'cron jobs': 'docs/guides/recipes.html#run-a-cron-job',
  'bad release': 'docs/operate/bad-release.html',
  webhook: 'docs/guides/recipes.html#receive-a-webhook',
  // Words that the stemmer would merge with others.
  'custom serializer': 'docs/reference/event-rules.html#payload-serialization',
  liveness: 'docs/guides/workers.html#run-workers-in-production',
  // A name from another library, an unfinished word, and a typo.
  UnrecoverableError: 'docs/guides/handle-events.html#stop-retries',
  debou: 'docs/guides/timers.html#debounce',
  teraform: 'docs/guides/without-cdk.html#terraform',
  OUTCOME_UNKNOWN: 'docs/reference/errors.html',
  TRANSACTION_BUSY: 'docs/reference/errors.html',
}
/** Other sections have these words too, so one of the first three results is enough. */
const AMBIGUOUS_SEARCHES = {
  'lambda runs twice for the same message': 'docs/guides/handle-events.html#duplicate-messages',
  'retries and timeouts': 'docs/guides/external-apis.html',
  'retries and backoff': 'docs/guides/handle-events.html#retries',
}

const problems: string[] = []

async function photograph(page: Page, name: string): Promise<void> {
  const folder = process.env['SCREENSHOTS']
  if (folder) await page.screenshot({ path: join(folder, `${name.replace(/\W+/g, '-')}.png`) })
}

async function search(page: Page, home: string, words: string, wanted: string, among = 1): Promise<void> {
  // Otherwise the box would first show the results of the last search.
  await page.evaluate('sessionStorage.clear()')
  await page.getByRole('button', { name: 'Search', exact: true }).click()
  await page.getByRole('searchbox').fill(words)
  const results = page.locator('a.result')
  await results.locator('mark').first().waitFor({ state: 'attached' })
  await photograph(page, `search ${words} ${page.viewportSize()?.width}`)
  const found = await Promise.all((await results.all()).map((result) => result.getAttribute('href')))
  const place = found.slice(0, among).findIndex((url) => url?.startsWith(BASE + wanted))
  assert(place >= 0, `"${words}" finds:\n${found.join('\n')}`)
  await (place === 0 ? page.keyboard.press('Enter') : results.nth(place).click())
  await page.waitForURL((url) => url.href.startsWith(home + wanted))
}

async function checkLayout(page: Page, file: string): Promise<void> {
  const width = page.viewportSize()?.width
  await photograph(page, `${file} ${width}`)
  for (const text of await findCutOff(page)) problems.push(`${file} is cut off at ${width} px: ${text}`)
}

const pages = globSync('**/*.html', { cwd: SITE })
const withDiagrams = pages.filter((file) => readFileSync(join(SITE, file), 'utf8').includes('class="diagram"'))
assert(withDiagrams.includes('docs/concepts.html'))
assert.deepEqual(findBrokenLinks(SITE, BASE), [])
assert.notDeepEqual(findBrokenLinks(SITE, '/another/'), [], 'The check notices a broken link')

const withoutMarkdown = pages.filter((file) => !existsSync(join(SITE, file.replace(/html$/, 'md'))))
assert.deepEqual(withoutMarkdown, ['404.html'])
assert(readFileSync(join(SITE, 'llms.txt'), 'utf8').includes(`\n- [Concepts](${BASE}docs/concepts.md)\n`))
assert.deepEqual(findBrokenMarkdownLinks(SITE, BASE), [])
assert.notDeepEqual(findBrokenMarkdownLinks(SITE, '/another/'), [], 'The check notices a broken link')

const files = serveStatic({ root: SITE, rewriteRequestPath: (path) => path.slice(BASE.length - 1) })
const server = serve({ fetch: new Hono().use(`${BASE}*`, files).fetch, hostname: '127.0.0.1', port: 0 }).unref()
await once(server, 'listening')
const home = `http://127.0.0.1:${(server.address() as AddressInfo).port}${BASE}`

await using browser = await chromium.launch({ executablePath: process.env['CHROMIUM'] ?? '/usr/bin/chromium' })
const page = await browser.newPage({ viewport: DESK })
page.setDefaultTimeout(120_000)
page.on('pageerror', (error) => problems.push(`${page.url()}: ${error}`))
page.on('response', (response) => response.status() >= 400 && problems.push(`${response.url()} is missing`))
await page.route(
  (url) => !url.href.startsWith(home),
  (route) => {
    problems.push(`${page.url()} asks for ${route.request().url()}`)
    return route.abort()
  },
)

await page.goto(home, { waitUntil: 'networkidle' })
for (const [words, wanted] of Object.entries(SEARCHES)) await search(page, home, words, wanted)
for (const [words, wanted] of Object.entries(AMBIGUOUS_SEARCHES)) await search(page, home, words, wanted, 3)
await page.setViewportSize(PHONE)
await search(page, home, 'rename', SEARCHES.rename)
for (const file of withDiagrams) {
  await page.goto(home + file)
  await page.locator('pre.diagram').last().waitFor({ state: 'detached' })
  await checkLayout(page, `${file} with its diagrams`)
}
// Code and tables need no script, and a page loads much faster without.
for (const viewport of [DESK, PHONE]) {
  await using plain = await browser.newPage({ viewport, javaScriptEnabled: false })
  for (const file of pages) {
    await plain.goto(home + file, { timeout: 120_000 })
    await checkLayout(plain, file)
  }
}
assert.deepEqual(problems, [])

await page.goto(home)
await page.addStyleTag({ content: 'pre code { white-space: pre !important }' })
assert.notDeepEqual(await findCutOff(page), [], 'The check notices a block that is cut off')
console.log(
  `${pages.length} pages have no broken link, and fit both screens. Search works, and ${withDiagrams.length} pages draw diagrams.`,
)
