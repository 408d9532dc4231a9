import { glob, readFile } from 'node:fs/promises'
import { join, posix } from 'node:path'
import build from '../../../tsdown.config.ts'

const ROOT = join(import.meta.dirname, '../../..')

/** The repair of a bad release, and the repairs that have pages of their own. */
export const REPAIR_PAGES: readonly string[] = [
  'docs/operate/bad-release.md',
  'docs/operate/repair-duplicates.md',
  'docs/operate/repair-wrong-data.md',
  'docs/operate/repair-timers.md',
]

/** The pages of the documentation and their text, by path in the repository, such as `docs/guides/deploy.md`. */
export async function readPages(): Promise<ReadonlyMap<string, string>> {
  const pages = new Map<string, string>()
  // The deployment test leaves its report beside the pages.
  for await (const path of glob(['*.md', 'docs/**/*.md'], { cwd: ROOT, exclude: ['deploy-report.md'] }))
    pages.set(path, await readFile(join(ROOT, path), 'utf8'))
  return pages
}

/** The anchors that GitHub gives the headings of a page, and those that the page keeps for former headings. */
export function anchorsOf(text: string): readonly string[] {
  const headings = Array.from(text.matchAll(/^#+ (.+)$/gm), ([, heading = '']) => heading.toLowerCase())
  const kept = Array.from(text.matchAll(/<a id="([\w-]+)">/g), ([, id = '']) => id)
  return headings.map((heading) => heading.replace(/[^\p{L}\p{N}\s_-]/gu, '').replaceAll(' ', '-')).concat(kept)
}

/** The text of a page, or of one section up to the next heading. It is empty if the page has no such section. */
export async function readSection(page: string): Promise<string> {
  const [file = '', section] = page.split('#')
  const parts = (await readFile(join(ROOT, file), 'utf8')).split(/(?<=\n\n)(?=#+ )/)
  return parts.filter((part) => section === undefined || anchorsOf(part).includes(section)).join('')
}

/** The text in backticks that begins with these words, such as a command inside a sentence. */
export function quotedIn(text: string, start: string): string {
  const found = text.split('`').find((part) => part.startsWith(start))
  if (found === undefined) throw new Error(`The page lacks \`${start}…\``)
  return found
}

/** The other sections that a page or section links to, in order. Links to a whole page do not count. */
export async function linkedSections(page: string): Promise<readonly string[]> {
  const [file = ''] = page.split('#')
  const links = (await readSection(page)).matchAll(/\]\(([\w./-]+\.md)?(#[\w-]+)\)/g)
  const targets = Array.from(links, ([, path, anchor]) => (path ? posix.join(file, '..', path) : file) + anchor)
  return [...new Set(targets)].filter((target) => target !== page && !target.startsWith(`${page}#`))
}

/** One code block of a page. */
export type Block =
  | { readonly kind: 'file'; readonly name: string; readonly text: string }
  | { readonly kind: 'commands'; readonly lines: readonly string[] }

/** A recipe is a whole file in which some lines start with `-` or `+`. This selects the old or the new code. */
type Time = 'before' | 'after'

/**
 * The code and the commands of a page or of one section, such as `docs/operate/status.md#follow-an-event`, in order. A block of
 * code begins with the name of its file. JSON has no comments, so its name follows the language. Each command is one line.
 */
export async function readBlocks(page: string, time: Time = 'after'): Promise<readonly Block[]> {
  const text = await readSection(page)
  const blocks = [...text.matchAll(/^```(sh|ts|m?js|yaml|hcl|json [\w.-]+|diff(?=\n \/\/ [\w.-]+\n))\n(.*?)^```$/gms)]
  return blocks.map(([, language = '', printed = '']) => {
    if (language === 'sh') return { kind: 'commands', lines: commandsOf(printed) }
    if (language.startsWith('json ')) return { kind: 'file', name: language.slice('json '.length), text: printed }
    const code = language === 'diff' ? sideOf(printed, time) : printed
    const name = /^(?:\/\/|#) (\S+)\n/.exec(code)?.[1]
    if (name === undefined) throw new Error(`${page} has a ${language} block without the name of its file: ${code}`)
    return { kind: 'file', name, text: code }
  })
}

/** Pages whose samples belong to the project that another page has set up. */
export const CONTINUES: Readonly<Record<string, string>> = { 'docs/guides/deploy.md': 'docs/start/get-started.md' }

/** The blocks of a page, after those of the page that it continues. A later file replaces one of the same name. */
export async function readProject(page: string): Promise<readonly Block[]> {
  const first = CONTINUES[page]
  const earlier = first === undefined ? [] : await readBlocks(first)
  return [...earlier, ...(await readBlocks(page))]
}

/** The commands of a page or of one section, in order. */
export async function readCommands(page: string): Promise<readonly string[]> {
  const blocks = (await readSection(page)).matchAll(/^```sh\n(.*?)^```$/gms)
  return [...blocks].flatMap(([, printed = '']) => commandsOf(printed))
}

function commandsOf(printed: string): readonly string[] {
  const joined = printed.replaceAll(/\\\n\s*/g, '')
  return joined.trim().split('\n')
}

function sideOf(diff: string, time: Time): string {
  const lines = diff.split('\n').filter((line) => line[0] !== (time === 'after' ? '-' : '+'))
  return lines.map((line) => line.slice(1)).join('\n')
}

/** The entries of the package under the names that users import, and their files here. Longer names come first. */
const [{ entry }] = build as unknown as readonly [{ readonly entry: Readonly<Record<string, string>> }]
export const ENTRIES: Readonly<Record<string, string>> = Object.fromEntries(
  Object.entries(entry)
    .map(
      ([name, file]) => [name === 'index' ? 'dynamodb-outbox' : `dynamodb-outbox/${name}`, join(ROOT, file)] as const,
    )
    .sort(([a], [b]) => b.length - a.length),
)

/** The JSON on a page. */
export async function readJson(page: string): Promise<readonly unknown[]> {
  const text = await readFile(join(ROOT, page), 'utf8')
  return Array.from(text.matchAll(/^```json\n(.*?)^```$/gms), ([, json = '']) => JSON.parse(json))
}

/** Commands that can run an event twice or drop one. */
export const HARMFUL = /^(?:npx )?(?:dynamodb-outbox )?(?:discard|forget|replay|verify .*--(?:accept|out-of-order))\b/

/** The pages print such a command as a dry run. This is what their reader types after it, if anything. */
export function withYes(line: string): readonly string[] {
  return HARMFUL.test(line) && !line.includes('--yes') ? [`${line} --yes`] : []
}
