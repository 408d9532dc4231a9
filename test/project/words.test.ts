import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { STATE_NAMES } from '../../src/ops/state-names.ts'
import { readPages } from '../support/project/pages.ts'

const ROOT = join(import.meta.dirname, '../..')
const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8')

/**
 * Returns all lines that may contain user-facing text: the docs without link targets, and the source without comments.
 */
async function shownLines(): Promise<readonly string[]> {
  const pages = [
    ...(await readPages()).keys(),
    ...globSync('examples/**/README.md', { cwd: ROOT, exclude: ['**/node_modules'] }),
  ]
  const linesOf = (path: string, hidden: RegExp): readonly string[] =>
    read(path)
      .replace(hidden, '')
      .split('\n')
      .map((line) => `${path}: ${line}`)
  return [
    ...pages.flatMap((page) => linesOf(page, /\]\([^)\s]*\)/g)),
    ...globSync('{src,functions,cdk}/**/*.{ts,tsx}', { cwd: ROOT }).flatMap((file) =>
      linesOf(file, /^\s*(\/\/|\/?\*).*/gm),
    ),
  ]
}

it('docs/concepts.md explains exactly the states that the CLI and the console display', () => {
  const [, section = ''] = read('docs/concepts.md').split('## The states of an event')
  const explained = Array.from(section.matchAll(/^\| ([a-z ]+) \|/gm), ([, name]) => name).slice(1)
  expect(explained.toSorted(), 'List each name of src/ops/state-names.ts under "The states of an event"').toEqual(
    [...new Set([...STATE_NAMES.outbox, ...STATE_NAMES.handler])].sort(),
  )
})

it('docs and messages do not use the event state names of older releases, such as "waiting row"', async () => {
  const former = /\b(events? for later|waiting (rows?|timers?))\b/i
  expect(
    (await shownLines()).filter((line) => former.test(line)),
    'Use a state of docs/concepts.md, such as "scheduled" or "pending"',
  ).toEqual([])
})

it('no page or message mentions a commit hash', async () => {
  // Matches a short commit hash: seven hex characters, including a letter and a digit. Event ids do not match, because
  // their first segment has eight.
  const commit = /(?<![\w#-])(?=[0-9a-f]*\d)(?=\d*[a-f])[0-9a-f]{7}(?![\w-])/
  const naming = (await shownLines()).filter((line) => commit.test(line))
  expect(naming, 'Name the version instead').toEqual([])
})
