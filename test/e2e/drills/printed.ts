import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect } from 'vitest'

const ROOT = join(import.meta.dirname, '../../..')

/** A block with one command, and right after it the block with its output. */
export const PRINTED = /^(```sh\nnpx dynamodb-outbox (.*)\n```\n\n```text\n)([^`]*(?:`(?!``)[^`]*)*)```$/gm

const UUID = '[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}'

/** The drill's table has a random name. A reader needs no flags to name the only outbox. */
const asDeployed = (out: string): string =>
  out
    .replace(/(?<=dynamodb-outbox .*) --outbox-table .*/g, '')
    .replace(new RegExp(`outbox-${UUID}`, 'g'), 'shop-outbox')

/** Leaves out what differs in each run: ids, times, sequences, and the widths that follow from them. A long command gets its own line. */
function steady(text: string): string {
  return text
    .replace(/see `(dynamodb-outbox [^`]*)`/g, '$1')
    .replace(new RegExp(`${UUID}|\\b[0-9a-f]{8}\\b`, 'g'), '<id>')
    .replace(/\d{4}-\d\d-\d\d(?:[T\s]\d\d:\d\d[\d:.]*Z?)?|\b\d+\smin(?:\s\d+\ss)?\b|\b\d+\ss\b/g, '<time>')
    .replace(/\b\d{14}\b/g, '<sequence>')
    .replace(/[\s─]+/g, ' ')
    .trim()
}

/**
 * Opens a page that shows commands with their output. `next` types its next such command, and compares the output with the page.
 * If they differ, `DRILL_RENEW=1 npm run drills -- manual` writes the output into the page instead of failing.
 */
export async function openPrinted(page: string, type: (line: string, code: number) => Promise<{ out: string }>) {
  const file = join(ROOT, page)
  const blocks = Array.from((await readFile(file, 'utf8')).matchAll(PRINTED))
  let typed = 0
  return {
    left: () => blocks.slice(typed).map(([, , line]) => line),
    next: async (start: string, code = 0): Promise<void> => {
      const at = typed++
      const [, , line = '', printed = ''] = blocks[at] ?? []
      expect(line, `the next command of ${page}`).toMatch(new RegExp(`^${start}`))
      const out = `${asDeployed((await type(line, code)).out).trimEnd()}\n`
      if (!process.env['DRILL_RENEW']) return expect(steady(printed), `${page}: ${line}`).toBe(steady(out))
      if (steady(printed) === steady(out)) return

      let n = 0
      const renew = (block: string, head: string) => (n++ === at ? `${head}${out}\`\`\`` : block)
      await writeFile(file, (await readFile(file, 'utf8')).replace(PRINTED, renew))
    },
  }
}
