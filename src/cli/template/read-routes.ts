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

function parse(file: string, text: string): unknown {
  try {
    return JSON.parse(text)
  } catch (error) {
    const place = /\(line \d+ column \d+\)/.exec(thrownReason(error))?.[0] ?? placeOfCommentOrComma(text)
    throw usageError(`${file} is not valid JSON${place && ` ${place}`}. JSON allows no comments or trailing commas.`)
  }
}

/** Node's own message has no position for a comment, or for a comma at the end of a list. */
function placeOfCommentOrComma(text: string): string {
  const index = text.replace(STRING, ({ length }) => '_'.repeat(length)).search(/,\s*\]|\/[/*]/)
  return index < 0 ? '' : `(line ${lineAt(text, index)})`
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
