import type { MarkdownRenderer } from 'vitepress'

/** The first headings of the API reference's tables. */
const OPTIONS = /^(option|member),type,/

/**
 * Gives each cell the heading of its column, and marks the tables of options. With these, style.css can show the cells
 * of a row below each other.
 */
export function labelTables(markdown: MarkdownRenderer): void {
  const { renderer } = markdown
  renderer.rules['table_open'] = (tokens, start) => {
    const end = tokens.findIndex(({ type }, at) => at > start && type === 'table_close')
    const table = tokens.slice(start, end)
    const headings = table
      .filter((_, at) => table[at - 1]?.type === 'th_open')
      .map(({ children }) => (children ?? []).map(({ content }) => content).join(''))
    const cells = table.filter(({ type }) => type === 'td_open')
    for (const [n, cell] of cells.entries())
      if (table[table.indexOf(cell) + 1]?.content !== 'required')
        cell.attrSet('data-label', headings[n % headings.length] ?? '')
    return OPTIONS.test(headings.join()) ? '<table class="options">\n' : '<table>\n'
  }
}
