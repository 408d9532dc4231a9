import { expect } from 'vitest'
import { readSection } from '../../support/project/pages.ts'

/**
 * Opens a section whose commands stand inside its sentences. The result returns the one that begins with `start` and
 * has arguments, with the drill's `names`.
 */
export async function readQuoted(section: string) {
  const quoted = (await readSection(`docs/${section}`)).split('`').filter((_, at) => at % 2 === 1)
  return (start: string, names: Readonly<Record<string, string>> = {}): string => {
    const line = quoted.find((text) => text.startsWith(`${start} `)) ?? expect.unreachable(`${section} lacks ${start}`)
    return Object.entries(names).reduce((text, [printed, own]) => text.replaceAll(printed, () => own), line)
  }
}
