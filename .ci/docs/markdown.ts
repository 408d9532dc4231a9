export const quote = (code: string): string => (code.includes('`') ? `\`\` ${code} \`\`` : `\`${code}\``)

export const fence = (language: string, code: string): string => `\`\`\`${language}\n${code}\n\`\`\``

/** A link on the page `file`. */
export const link = (text: string, url: string, file: string): string =>
  `[${text}](${url.startsWith(`${file}#`) ? url.slice(file.length) : url})`

/** Empty if there are no rows. */
export function writeRows(head: readonly string[], rows: readonly (readonly string[])[]): string {
  if (rows.length === 0) return ''
  const line = (cells: readonly string[]): string =>
    `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`
  return [line(head), `|${'---|'.repeat(head.length)}`, ...rows.map(line)].join('\n')
}

/** Joins paragraphs, and leaves out empty ones. A page that a comment names becomes a link. */
export function writeParts(parts: readonly string[]): string {
  const text = parts.filter((part) => part !== '').join('\n\n')
  return text.replace(/\bdocs\/([\w/-]+\.md)/g, '[$1](../$1)')
}
