import { isOutboxError, thrownMessage } from '../../base/errors.ts'
import { omitUndefined } from '../../base/members.ts'
import {
  defineEvent,
  type EventDefinition,
  groupFailureOf,
  issuePath,
  type SchemaIssue,
} from '../../event/define-event.ts'
import { convertData, prepareCheck } from '../../event/schema/check-data.ts'
import type { StoredData } from '../../event/schema/stored-data.ts'

/* The form of `dev` creates its events with the user's own definitions, which exist only in the consumer's process. */

/** The key under which a handler keeps the definitions that it takes, and those that it emits. */
const DEFINITIONS = Symbol.for('dynamodb-outbox.definitions')

type Definition = Pick<EventDefinition, 'type' | 'schema'> &
  Partial<Pick<EventDefinition<unknown, unknown, string, 'source'>, 'create'>>

export type DefinitionRequest = { readonly type: string; readonly data: unknown }

/** What a definition makes of some data. */
export type DefinedEvent = {
  readonly source?: string
  /** Whether the definition has a `group` function. If that has failed, `group` is missing. */
  readonly hasGroup: boolean
  readonly group?: string
  /** What a write would store. Missing if the schema refuses the data, and `refusal` then says why. */
  readonly stored?: StoredData
  readonly refusal?: string
}

/** Returns the member to spread into a handler. The lists are as `on` gets them, so they also have plain types. */
export function keepDefinitions(...lists: readonly (readonly unknown[])[]): object {
  const kept = lists.map((list) => list.filter((one) => Object(one).schema !== undefined))
  return kept.flat().length === 0 ? {} : { [DEFINITIONS]: kept }
}

const listsOf = (handlers: readonly object[]): readonly (readonly Definition[])[] =>
  handlers.flatMap((handler) => Reflect.get(handler, DEFINITIONS) ?? [])

export function definedTypes(handlers: readonly object[]): readonly string[] {
  return [...new Set(listsOf(handlers).flatMap((list) => list.map(({ type }) => type)))]
}

/**
 * Returns one result for each list that defines the type. A list can have several versions of it. As in a handler, the
 * last one that fits the data counts.
 */
export async function applyDefinitions(
  handlers: readonly object[],
  { type, data }: DefinitionRequest,
): Promise<readonly DefinedEvent[]> {
  const results: DefinedEvent[] = []
  for (const list of listsOf(handlers)) {
    const versions = await Promise.all(list.filter((one) => one.type === type).map((one) => apply(one, data)))
    const chosen = versions.findLast(({ refusal }) => refusal === undefined) ?? versions.at(-1)
    if (chosen !== undefined) results.push(chosen)
  }
  return results
}

async function apply(definition: Definition, data: unknown): Promise<DefinedEvent> {
  const { type, schema } = definition
  const event = definition.create?.({ data }) ?? defineEvent({ type, schema }).create({ data } as never)
  const group = groupFailureOf(event) === undefined ? event.group : undefined
  const names = { hasGroup: event.group !== undefined, ...omitUndefined({ source: event.source, group }) }

  try {
    const given = convertData(event, event.data, 'event')
    const stored = await prepareCheck(event, given, 'event')?.()
    return { ...names, stored: stored ?? { storedText: given.dataText, keptText: given.dataText } }
  } catch (error) {
    return { ...names, refusal: refusalOf(error) }
  }
}

const MAX_ISSUES = 5

/** It quotes the schema's messages, which may contain the data. Only the user who has typed that data sees them. */
function refusalOf(error: unknown): string {
  const { issues, cause } = isOutboxError(error) ? error : { issues: undefined, cause: error }
  if (issues === undefined && cause === undefined) return thrownMessage(error).replace(/^event\./, 'The ')
  if (issues === undefined) return `The schema has thrown an error: ${thrownMessage(cause)}.`

  const texts = (issues as readonly SchemaIssue[]).map((issue) => `${issuePath(issue)}: ${issue.message}`)
  const more = texts.length > MAX_ISSUES ? `, and ${texts.length - MAX_ISSUES} more` : ''
  return `The data does not fit the schema. ${texts.slice(0, MAX_ISSUES).join('; ')}${more}.`
}
