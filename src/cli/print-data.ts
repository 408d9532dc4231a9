import type { ItemWithBody } from '../ops/dead-letters/read-bodies.ts'
import type { Io } from './io.ts'
import { type Block, jsonText, printReport } from './report.ts'

/*
 * Prints dead letters with their data while they are read, because all of them may not fit into memory.
 *
 * After an error, the JSON document stays unfinished on purpose. The command exits with 1 whenever it lists anything, so
 * scripts ignore its exit code, and would take a closed document for the whole list.
 */

export type DataPrinter = {
  /** Resolves once the reader of the output has taken the page. */
  readonly print: (items: readonly ItemWithBody[]) => Promise<void>
  /** Completes the JSON document with the fields that follow `items`. */
  readonly end: (rest: object) => void
}

export function createDataPrinter(
  io: Io,
  { json }: { readonly json?: boolean },
  describe: (items: readonly ItemWithBody[]) => Block,
): DataPrinter {
  const START = '{"items":['
  let hasBegun = false
  return {
    print: async (items) => {
      if (json) io.out((hasBegun ? ',' : START) + items.map(jsonText).join(','))
      else printReport(io, { text: describe(items), ok: true }, {})
      hasBegun = true
      await io.flush?.()
    },
    end: (rest) => {
      if (json) io.out(`${hasBegun ? '' : START}],${jsonText(rest).slice(1)}\n`)
    },
  }
}
