import type { Declaration, Text } from './open-project.ts'

/** A member of an object type that is written out, with a comment that keeps it from the reference. */
const LEFT_OUT = /\/\*\*(?:(?!\*\/).)*@hidden\b(?:(?!\*\/).)*\*\/\s*readonly [^\n]*/gs

/** Code in one line, without comments and `readonly`. */
export function oneLine(code: Text | undefined): string {
  return shorten(code?.getText() ?? '')
}

function shorten(code: string): string {
  return code
    .replace(LEFT_OUT, '')
    .replace(/\/\*.*?\*\/|\s\/\/[^\n]*/gs, '')
    .replace(/(?<=[\w'\]})>])\s*\n\s*(?=readonly |\w+\??:)/g, '; ')
    .replace(/\breadonly /g, '')
    .replace(/\s+/g, ' ')
    .trim()
    .replace(/(?<=[(<]) |,? (?=[)>])|^\| /g, '')
}

export function genericsOf({ typeParameters }: Declaration): string {
  return typeParameters === undefined ? '' : `<${Array.from(typeParameters, oneLine).join(', ')}>`
}

/** A union that the formatter has broken into lines: one line for each case, with its comment. Else undefined. */
export function casesOf({ type }: Declaration): string | undefined {
  const parts = [...(type?.getFullText() ?? '').matchAll(/(?:\n {2}\/\*\*(.*?)\*\/)?\n {2}\| (.*?)(?=\n {2}[|/]|$)/gs)]
  const lines = parts.flatMap(([, comment = '', code = '']) => {
    const about = comment.replace(/\s*\n\s*\*?\s*/g, ' ').trim()
    return [...(about === '' ? [] : [`\n  // ${about}`]), `\n  | ${shorten(code)}`]
  })
  return lines.length === 0 ? undefined : lines.join('')
}

/** The words of some code that can be names of types: not those in texts and comments, and not those of members. */
export function typeNamesIn(code: string): readonly string[] {
  return [...new Set(code.replace(/\/\/.*|'[^']*'/g, '').match(/\b[A-Z]\w*\b(?!\??:)/g))]
}
