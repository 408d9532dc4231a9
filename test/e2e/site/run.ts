import assert from 'node:assert/strict'
import { once } from 'node:events'
import { globSync, readFileSync } from 'node:fs'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { serve } from '@hono/node-server'
import { serveStatic } from '@hono/node-server/serve-static'
import { Hono } from 'hono'
import { chromium, type Page } from 'playwright-core'
import { findBrokenLinks } from './links.ts'

/** `npm run test:site`: the built site, served below a path as on GitHub Pages. `SCREENSHOTS` names a folder for pictures. */

const SITE = join(import.meta.dirname, '../../../.ci/site/dist')
const BASE = '/dynamodb-outbox/'
const DESK = { width: 1400, height: 900 }
const PHONE = { width: 375, height: 740 }
/** Where the first result of each search must lead. */
const SEARCHES = {
  order: 'docs/reference/guarantees.html#order-within-a-group',
  'dead letter': 'docs/operate/dead-letters.html',
  rename: 'docs/guides/changes.html#rename-a-handler',
  OUTCOME_UNKNOWN: 'docs/reference/errors.html',
  TRANSACTION_BUSY: 'docs/reference/errors.html',
}

async function photograph(page: Page, name: string): Promise<void> {
  const folder = process.env['SCREENSHOTS']
  if (folder) await page.screenshot({ path: join(folder, `${name.replace(/\W+/g, '-')}.png`) })
}

async function search(page: Page, home: string, words: string, wanted: string): Promise<void> {
  await page.goto(home, { waitUntil: 'networkidle' })
  await page.getByRole('button', { name: 'Search' }).click()
  await page.getByRole('searchbox').fill(words)
  const results = page.locator('a.result')
  await results.first().waitFor()
  await photograph(page, `search ${words} ${page.viewportSize()?.width}`)
  const found = await Promise.all((await results.all()).map((result) => result.getAttribute('href')))
  assert(found[0]?.startsWith(BASE + wanted), `"${words}" finds:\n${found.join('\n')}`)
  await page.keyboard.press('Enter')
  await page.waitForURL((url) => url.href.startsWith(home + wanted))
}

/** Each diagram must be drawn, and nothing may be wider than the screen. */
async function read(page: Page, home: string, file: string): Promise<void> {
  await page.goto(home + file)
  await page.locator('pre.diagram').last().waitFor({ state: 'detached' })
  const [diagram] = await page.locator('.diagram svg').all()
  await diagram?.scrollIntoViewIfNeeded()
  await photograph(page, `${file} ${page.viewportSize()?.width}`)
  assert(await page.evaluate('document.documentElement.scrollWidth <= innerWidth'), `${file} is wider than the screen`)
}

const pages = globSync('**/*.html', { cwd: SITE })
const withDiagrams = pages.filter((file) => readFileSync(join(SITE, file), 'utf8').includes('class="diagram"'))
assert(withDiagrams.includes('docs/concepts.html'))
assert.deepEqual(findBrokenLinks(SITE, BASE), [])
assert.notDeepEqual(findBrokenLinks(SITE, '/another/'), [], 'The check notices a broken link')

const files = serveStatic({ root: SITE, rewriteRequestPath: (path) => path.slice(BASE.length - 1) })
const server = serve({ fetch: new Hono().use(`${BASE}*`, files).fetch, hostname: '127.0.0.1', port: 0 }).unref()
await once(server, 'listening')
const home = `http://127.0.0.1:${(server.address() as AddressInfo).port}${BASE}`

await using browser = await chromium.launch({ executablePath: process.env['CHROMIUM'] ?? '/usr/bin/chromium' })
const page = await browser.newPage({ viewport: DESK })
page.setDefaultTimeout(120_000)
const problems: string[] = []
page.on('pageerror', (error) => problems.push(`${page.url()}: ${error}`))
page.on('response', (response) => response.status() >= 400 && problems.push(`${response.url()} is missing`))
await page.route(
  (url) => !url.href.startsWith(home),
  (route) => {
    problems.push(`${page.url()} asks for ${route.request().url()}`)
    return route.abort()
  },
)

await read(page, home, 'index.html')
for (const [words, wanted] of Object.entries(SEARCHES)) await search(page, home, words, wanted)
await read(page, home, 'docs/concepts.html')
await page.setViewportSize(PHONE)
await search(page, home, 'rename', SEARCHES.rename)
for (const file of ['index.html', 'docs/reference/cdk.html', ...withDiagrams]) await read(page, home, file)
assert.deepEqual(problems, [])
console.log(`${pages.length} pages have no broken link. Search works, and ${withDiagrams.length} pages draw diagrams.`)
