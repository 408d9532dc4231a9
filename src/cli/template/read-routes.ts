import { statSync } from 'node:fs'
import { thrownReason } from '../../base/errors.ts'
import { readTextFile } from '../../base/text-file.ts'
import { type CheckedRoutes, readWrittenRoutes } from '../../relay/publishers/written-routes.ts'
import { type Io, usageError } from '../io.ts'
import type { TemplateConsumer } from './consumer-part.ts'

/** Reads the file of `--routes`. Throws if it is missing or invalid. */
export function readRoutes([file = '', ...more]: readonly string[], io: Io): CheckedRoutes {
  if (more.length > 0) throw usageError('--routes takes one file. Put all routes into one list.')
  if (statSync(file, { throwIfNoEntry: false })?.isFile() !== true)
    throw usageError(`There is no file ${JSON.stringify(file)}. Give --routes a JSON file with a list of routes.`)
  const { text, warning } = readTextFile(file)
  if (warning !== undefined) io.err(`warning: ${warning}\n`)
  return readWrittenRoutes(file, parse(file, text))
}

function parse(file: string, text: string): unknown {
  try {
    return JSON.parse(text)
  } catch (error) {
    const [place = ''] = /\(line \d+ column \d+\)/.exec(thrownReason(error)) ?? []
    throw usageError(`${file} is not valid JSON${place && ` ${place}`}. JSON allows no comments or trailing commas.`)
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
