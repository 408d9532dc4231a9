import { existsSync, globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

const ORIGIN = 'http://127.0.0.1'

/** The links, images, scripts and styles of a built site that lead to no file or anchor, or that load from another host. */
export function findBrokenLinks(folder: string, base: string): readonly string[] {
  const pages = new Map(
    globSync('**/*.html', { cwd: folder }).map((page) => [page, readFileSync(join(folder, page), 'utf8')]),
  )
  function works(tag: string, { origin, pathname, hash, protocol }: URL): boolean {
    if (origin !== ORIGIN) return tag === 'a' || protocol === 'data:'
    if (!pathname.startsWith(base)) return false
    const file = decodeURI(pathname.slice(base.length)).replace(/(?<=^|\/)$/, 'index.html')
    const id = decodeURIComponent(hash.slice(1))
    return existsSync(join(folder, file)) && (id === '' || pages.get(file)?.includes(` id="${id}"`) === true)
  }
  return [...pages].flatMap(([page, html]) =>
    Array.from(html.matchAll(/<(a|img|script|link) (?:[^>]* )?(?:href|src)="([^"]*)"/g))
      .filter(([, tag = '', link = '']) => !works(tag, new URL(link, ORIGIN + base + page)))
      .map(([, , link]) => `${page}: ${link}`),
  )
}

/** The links of `llms.txt` and of the pages' Markdown that lead to no file of the site. */
export function findBrokenMarkdownLinks(folder: string, base: string): readonly string[] {
  function works({ origin, pathname }: URL): boolean {
    if (origin !== ORIGIN) return true
    return pathname.startsWith(base) && existsSync(join(folder, decodeURI(pathname.slice(base.length))))
  }

  return globSync(['llms.txt', '**/*.md'], { cwd: folder }).flatMap((page) => {
    const links = readFileSync(join(folder, page), 'utf8').match(/(?<=\]\()\.*\/[^)\s]+/g) ?? []
    return links.filter((link) => !works(new URL(link, ORIGIN + base + page))).map((link) => `${page}: ${link}`)
  })
}
