import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { defineConfig, type MarkdownRenderer, type Plugin } from 'vitepress'
import { copyPages, ROOT } from '../copy-pages.ts'
import { writeLlmsTxt } from '../llms-txt.ts'
import { INDEXING } from '../search/terms.ts'
import { readSidebar } from '../sidebar.ts'
import { labelTables } from '../tables.ts'

const { name, description, version, repository } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))

copyPages(join(ROOT, '.ci/site/pages'))

/** The anchor that GitHub gives a heading, which the links of the manual use. */
const slugify = (heading: string): string =>
  heading
    .toLowerCase()
    .replace(/[^\p{L}\p{N}\s_-]/gu, '')
    .replaceAll(' ', '-')

function renderAsOnGitHub(markdown: MarkdownRenderer): void {
  const { rules } = markdown.renderer
  const { fence } = rules
  rules['fence'] = (tokens, index, ...more) => {
    const { info, content = '' } = tokens[index] ?? {}
    if (info === 'mermaid') return `<MermaidDiagram source="${markdown.utils.escapeHtml(content)}" />`
    const html = fence?.(tokens, index, ...more) ?? ''
    // A block without a language is a drawing, and so is a table of the CLI.
    if (info !== '' && !content.includes('┌')) return html
    const columns = Math.max(...content.split('\n').map(({ length }) => length))
    return `<div class="drawing" style="--columns: ${columns}">${html}</div>`
  }
  // Vue would evaluate {{ … }} in it.
  rules['code_inline'] = (tokens, index) => {
    const { content = '' } = tokens[index] ?? {}
    const kind = /\S{32}/.test(content) ? 'long' : /^--\S+$/.test(content) ? 'flag' : ''
    return `<code v-pre class="${kind}">${markdown.utils.escapeHtml(content)}</code>`
  }
}

/** VitePress has no option for a ranking that sees the whole question. So its search box gets ours in place of MiniSearch. */
const ownRanking: Plugin = {
  name: 'own-ranking',
  enforce: 'pre',
  resolveId: (id, importer) =>
    id === 'minisearch' && importer?.includes('VPLocalSearchBox') ? join(ROOT, '.ci/site/search/rank.ts') : undefined,
}

export default defineConfig({
  title: name,
  description,
  lang: 'en-US',
  srcDir: 'pages',
  outDir: 'dist',
  // GitHub Pages serves a repository's site below its name.
  base: process.env['SITE_BASE'] ?? '/',
  // Without an icon, a browser asks for /favicon.ico.
  head: [['link', { rel: 'icon', href: 'data:,' }]],
  markdown: {
    anchor: { slugify },
    attrs: { disable: true },
    config: (markdown) => markdown.use(renderAsOnGitHub).use(labelTables),
  },
  // Mermaid is large, and only pages with a diagram load it.
  vite: { build: { chunkSizeWarningLimit: 3000 }, plugins: [ownRanking] },
  buildEnd: writeLlmsTxt,
  themeConfig: {
    nav: [
      { text: 'Get started', link: '/docs/start/get-started' },
      { text: 'All pages', link: '/docs/' },
      { text: version, link: '/CHANGELOG' },
      ...(repository ? [{ text: 'GitHub', link: repository.url.replace(/^git\+|\.git$/g, '') }] : []),
    ],
    sidebar: readSidebar(),
    outline: [2, 3],
    search: { provider: 'local', options: { detailedView: true, miniSearch: { options: INDEXING } } },
  },
})
