import { statSync } from 'node:fs'
import { thrownReason } from '../../base/errors.ts'
import { type CheckedRoutes, readWrittenRoutes } from '../../destination/publishers/written-routes.ts'
import { usageError } from '../io.ts'
import { readTextFile } from '../text-file.ts'
import type { TemplateConsumer } from './consumer-part.ts'

/** Reads the file of `--routes`. Throws if it is missing or invalid. */
export function readRoutes([file = '', ...more]: readonly string[]): CheckedRoutes {
  if (more.length > 0) throw usageError('--routes takes one file. Put all routes into one list.')
  if (statSync(file, { throwIfNoEntry: false })?.isFile() !== true)
    throw usageError(`There is no file ${JSON.stringify(file)}. Give --routes a JSON file with a list of routes.`)

  const text = readTextFile(file)
  const written = parse(file, text)
  checkKeys(file, text)
  return readWrittenRoutes(file, written)
}

const STRING = /"(?:[^"\\]|\\.)*"/g
/** Matches a brace, or a string with the colon that makes it a key. */
const TOKEN = new RegExp(String.raw`[{}]|(${STRING.source})(\s*:)?`, 'g')

const lineAt = (text: string, index: number): number => text.slice(0, index).split('\n').length

/** What people write into JSON by mistake, outside its strings. Node's own message has no position for most of it. */
const MISTAKES: readonly (readonly [RegExp, string])[] = [
  [/\/[/*]|#/, 'JSON allows no comments.'],
  [/,\s*[\]}]/, 'JSON allows no trailing commas.'],
  [/['‘’“”„]|[{,]\s*\w+\s*:/, 'JSON needs straight double quotes around each name and text.'],
  [/[^\S \t\r\n]|\u200b/, 'It has an invisible character, such as a no-break space.'],
]

function parse(file: string, text: string): unknown {
  try {
    return JSON.parse(text)
  } catch (error) {
    throw usageError(`${file} is not valid JSON${explainInvalid(text, thrownReason(error))}`)
  }
}

/** Returns the end of a sentence: the place and the kind of the first mistake, as far as they are known. */
function explainInvalid(text: string, reason: string): string {
  const withoutStrings = text.replace(STRING, ({ length }) => `"${'_'.repeat(length - 2)}"`)
  const [first] = MISTAKES.map(([pattern, rule]) => ({ index: withoutStrings.search(pattern), rule }))
    .filter(({ index }) => index >= 0)
    .sort((one, other) => one.index - other.index)

  const place = /\(line \d+ column \d+\)/.exec(reason)?.[0] ?? (first && `(line ${lineAt(text, first.index)})`)
  const isCutOff = withoutStrings.split(/[[{]/).length > withoutStrings.split(/[\]}]/).length
  const cause = first?.rule ?? (isCutOff ? 'It is cut off, or lacks a closing bracket.' : undefined)
  return `${place ? ` ${place}` : ''}.${cause ? ` ${cause}` : ''}`
}

/** Throws if an object has a key twice. `JSON.parse` keeps only the last value, so a route would silently be lost. */
function checkKeys(file: string, json: string): void {
  const objects: Set<string>[] = []
  for (const match of json.matchAll(TOKEN)) {
    const [token, key, colon] = match
    if (token === '{') objects.push(new Set())
    if (token === '}') objects.pop()
    if (key === undefined || colon === undefined) continue

    if (objects.at(-1)?.has(key))
      throw usageError(
        `${file} has the key ${key} twice in one object (line ${lineAt(json, match.index)}). Remove one, or give each route its own braces.`,
      )
    objects.at(-1)?.add(key)
  }
}

/**
 * Throws if a destination has the name of a consumer. The relay knows a consumer's queue by the consumer's id, and
 * would not start with two destinations of one name.
 */
export function checkAgainstConsumers({ destinations }: CheckedRoutes, consumers: readonly TemplateConsumer[]): void {
  for (const { name } of destinations) {
    const namesake = consumers.find(({ id, outline }) => name === id || name === outline.name)
    if (namesake !== undefined)
      throw usageError(
        `The destination ${name} has the name of the consumer ${namesake.outline.name}. A consumer needs no route, because its routes follow from its handlers. If you mean something else, rename the one that is not deployed yet.`,
      )
  }
}
