import type { AttributeValue, BatchStatementError, BatchStatementRequest } from '@aws-sdk/client-dynamodb'
import { errorName, failureReason } from '../base/errors.ts'
import { keyReasonOf } from './unusable-key.ts'

/** Matches a word: a run of characters other than whitespace and ASCII punctuation. */
const WORD = /[^\s!-/:-@[-`{-~]+/g
/**
 * Matches text in quotes or braces. An apostrophe inside a word, as in "wasn't", does not count as an opening quote.
 */
const QUOTED = /(?<!\w)'.*?'(?!\w)|".*?"|\{.*\}/gs
/**
 * DynamoDB's error messages may quote customer data, so words that match a statement's parameter values are redacted. A
 * partial match counts too, if it has at least this many characters. Without a minimum, a value such as "a" would
 * redact most words.
 */
const SHORTEST_PART = 4
const HIDDEN = '…'

/**
 * Describes why DynamoDB rejected one statement of a PartiQL batch, such as `AccessDenied: User … is not authorized`.
 * The SDK does not throw for a single failed statement.
 *
 * DynamoDB's message may quote customer data. To make the result safe to log, this redacts every word that occurs in
 * the statement's parameters, and all quoted text that is not part of the statement itself.
 */
export function refusalReason({ Code, Message }: BatchStatementError, statement?: BatchStatementRequest): string {
  const code = errorName({ name: Code })
  if (!Message) return code
  const keyReason = keyReasonOf({ Code, Message })
  if (keyReason !== undefined) return keyReason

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
