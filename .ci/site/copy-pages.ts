import { cpSync, existsSync, globSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { dirname, extname, join, relative } from 'node:path'

export const ROOT: string = join(import.meta.dirname, '../..')

const PAGES = ['{README,CHANGELOG,CONTRIBUTING,SECURITY}.md', 'docs/**/*.md', 'examples/{,*/}README.md']
const IMAGES = ['.png', '.svg']
const RELATIVE_LINK = /(?<=\]\()(?!https?:)[^)#\s]+(?=[#)])/g

/** The page that shows a file or folder of the repository. GitHub shows a folder's README, and a site its index. */
export function pageOf(path: string): string {
  if (statSync(join(ROOT, path)).isDirectory()) return join(path, 'index.md')
  if (IMAGES.includes(extname(path))) return path
  return extname(path) === '.md' ? path.replace(/README\.md$/, 'index.md') : `${path}.md`
}

/** Copies the Markdown and its images into `folder`. Each source file that a page links to becomes a page too. */
export function copyPages(folder: string): void {
  rmSync(folder, { recursive: true, force: true })
  const paths = new Set(globSync(PAGES, { cwd: ROOT }))
  // The loop also visits what the links add.
  for (const path of paths) {
    const copy = join(folder, pageOf(path))
    mkdirSync(dirname(copy), { recursive: true })
    if (IMAGES.includes(extname(path))) cpSync(join(ROOT, path), copy)
    else writeFileSync(copy, extname(path) === '.md' ? withSiteLinks(path, paths) : listingOf(path))
  }
}

/** The text of a page, with its links pointing to pages of the site. Adds the files that they name to `linked`. */
function withSiteLinks(path: string, linked: Set<string>): string {
  return readFileSync(join(ROOT, path), 'utf8').replace(RELATIVE_LINK, (link) => {
    const target = join(dirname(path), link)
    // This is code such as `handlers[0](event)`, or a broken link, which VitePress reports.
    if (!existsSync(join(ROOT, target))) return link
    if (statSync(join(ROOT, target)).isFile()) linked.add(target)
    return `./${relative(dirname(path), pageOf(target))}`
  })
}

function listingOf(path: string): string {
  const fence = '`````'
  const code = readFileSync(join(ROOT, path), 'utf8')
  return `---\nsearch: false\n---\n\n# ${path}\n\n${fence}${extname(path).slice(1)}\n${code}${fence}\n`
}
