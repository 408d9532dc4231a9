import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

/** A word and the line on which it stands. */
type Word = { readonly text: string; readonly line: number }

const ROOT = join(import.meta.dirname, '../..')
/** A line that begins something new: an empty line, a heading, a list item, a table row, a quote, HTML. */
const BREAK = /^\s*(?:$|#|[-*] |\d+\. |\||>|<)/
const END = /[.!?][)"'*_`]*$/

/** The sentences of a page, without code blocks and tables. */
function sentencesOf(page: string): readonly (readonly Word[])[] {
  const sentences: Word[][] = [[]]
  let isCode = false
  for (const [index, line] of page.split('\n').entries()) {
    const isFence = /^\s*```/.test(line)
    if (isFence) isCode = !isCode
    if (isFence || isCode || BREAK.test(line)) sentences.push([])
    if (isFence || isCode || /^\s*[|<]/.test(line)) continue
    // Of a link, only the text is read.
    const words = line.replace(/\[([^\]]+)\]\([^)]*\)/g, '$1').match(/\S*\w\S*/g) ?? []
    for (const text of words) {
      sentences.at(-1)?.push({ text, line: index + 1 })
      if (END.test(text)) sentences.push([])
    }
  }
  return sentences.filter(({ length }) => length > 0)
}

/** `npm run docs [-- 50]` prints the longest sentences of the documentation, by default ten. */
const count = Number(process.argv[2] ?? 10)
const found = globSync(['README.md', 'docs/**/*.md'], { cwd: ROOT }).flatMap((file) =>
  sentencesOf(readFileSync(join(ROOT, file), 'utf8')).map((words) => ({ file, words })),
)
for (const { file, words } of found.sort((a, b) => b.words.length - a.words.length).slice(0, count)) {
  const text = words.map((word) => word.text).join(' ')
  console.log(`${String(words.length).padStart(3)} words  ${file}:${words[0]?.line}  ${text}`)
}
