import type { AttributeValue, BatchStatementError, BatchStatementRequest } from '@aws-sdk/client-dynamodb'
import { errorName, failureReason } from '../base/errors.ts'

/** Anything between spaces and ASCII punctuation. */
const WORD = /[^\s!-/:-@[-`{-~]+/g
/** An apostrophe inside a word, as in "wasn't", begins no quote. */
const QUOTED = /(?<!\w)'.*?'(?!\w)|".*?"|\{.*\}/gs
/** Shorter parts of a value are also parts of ordinary words. */
const SHORTEST_PART = 4
const HIDDEN = '…'

/**
 * Says why DynamoDB refused one statement of a batch, such as `AccessDenied: User … is not authorized`. The SDK throws
 * nothing for it. The text can be logged: DynamoDB may quote values, so every word of the statement's parameters is
 * hidden, and so is every quote that is not from the statement's own text.
 */
export function refusalReason({ Code, Message }: BatchStatementError, statement?: BatchStatementRequest): string {
  const code = errorName({ name: Code })
  if (!Message) return code
  const { Statement = '', Parameters = [] } = statement ?? {}
  const values = Parameters.flatMap(textsIn).flatMap((text) => text.match(WORD) ?? [])
  const isValue = (word: string): boolean =>
    values.some((value) => value === word || isPartOf(word, value) || isPartOf(value, word))
  const message = Message.replace(QUOTED, (quote) => (Statement.includes(quote.slice(1, -1)) ? quote : HIDDEN))
  return failureReason(`${code}: ${message.replace(WORD, (word) => (isValue(word) ? HIDDEN : word))}`)
}

function isPartOf(part: string, whole: string): boolean {
  return part.length >= SHORTEST_PART && whole.includes(part)
}

function textsIn({ S, N, SS = [], NS = [], L = [], M = {} }: AttributeValue): string[] {
  return [S ?? N ?? '', ...SS, ...NS, ...[...L, ...Object.values(M)].flatMap(textsIn)]
}
