import { checkOptions, invalidSetting, isText } from '../base/options.ts'
import type { EventNames } from '../ledger/ledger-row.ts'
import { failureKind, maskValues } from './failure-kind.ts'
import { anyOf, checkSeveral, valuesOf } from './several.ts'
import { covers } from './system.ts'

/**
 * Selects the dead letters that match all of these. Set at least one. A list selects each of its values, but `discard`
 * takes a list only for `ids`. A comma is part of a name.
 */
export type Selection = {
  /** Whole event ids. Line ends, quotes and upper case from pasting do no harm. */
  readonly ids?: readonly string[]
  /** `consumer/handler`, or `consumer`. For all dead rows: `relay` or `worker`. For messages that SQS moved: `sqs`. */
  readonly handler?: string | readonly string[]
  /** A part of the reason, or of `failure` in the groups of `listDeadLetters`. */
  readonly failure?: string | readonly string[]
  /** The source of the events. */
  readonly source?: string | readonly string[]
  /** The group of the events. */
  readonly group?: string | readonly string[]
  /** The whole id of an event. Selects it and all its effects, and theirs. That takes about one request for a hundred. */
  readonly cause?: string
  /** Selects every dead letter. */
  readonly all?: true
}

/** The part of a selection that narrows a listing. Each filter is a flag too. */
export type Filter = Omit<Selection, 'ids' | 'cause' | 'all'>

/** A selection whose `cause` was looked up. `tree`: the ids of that event and of its effects. */
export type ReadSelection = Selection & { readonly tree?: ReadonlySet<string> }

/** An item of any listing. It fits no filter for which it lacks the member. */
export type Selectable = Partial<Pick<EventNames, 'type' | 'source' | 'key' | 'group'>> & {
  readonly id: string
  readonly where?: 'row' | 'message'
  readonly handler?: string
  readonly handlers?: readonly string[]
  readonly reason?: string
}

type FilterRule = { readonly rule: string; readonly fits: (item: Selectable, value: string) => boolean }

const FILTERS: Readonly<Record<keyof Filter, FilterRule>> = {
  handler: {
    rule: 'must be the name of a handler, as "consumer/handler"',
    // `pull` is the deprecated name of `worker`.
    fits: ({ where, handler = '', handlers = [] }, name) =>
      [handler, ...handlers].some((one) => covers(name === 'pull' && where === 'row' ? 'worker' : name, one)),
  },
  failure: {
    rule: 'must be a part of the failure text',
    fits: ({ reason = '' }, text) =>
      [reason, failureKind(reason), maskValues(reason)].some((form) => form.includes(text)),
  },
  source: { rule: 'must be a name', fits: ({ source }, name) => source === name },
  group: { rule: 'must be a name', fits: ({ group }, name) => group === name },
}

export const FILTER_NAMES = Object.keys(FILTERS) as readonly (keyof Filter)[]

const SELECTION = Object.fromEntries(['ids', 'cause', ...FILTER_NAMES, 'all'].map((name) => [name, true as const]))

/** Throws `INVALID_SETTING` for an empty selection, so that an empty variable does not select everything. */
export function checkSelection(owner: string, selection: Selection): void {
  checkOptions(owner, selection, SELECTION)
  const { ids, cause, all } = selection
  if (cause !== undefined && !isText(cause)) throw invalidSetting(`${owner}.cause`, 'must be the id of one event')
  if (ids !== undefined && !(Array.isArray(ids) && ids.length > 0 && ids.every(isText)))
    throw invalidSetting(`${owner}.ids`, 'must be a list with at least one event id')
  for (const field of FILTER_NAMES)
    checkSeveral(`${owner}.${field}`, selection[field], (name) => {
      if (!isText(name)) throw invalidSetting(`${owner}.${field}`, FILTERS[field].rule)
    })
  if (all !== undefined && all !== true) throw invalidSetting(`${owner}.all`, 'must be true, or left out')
  if (Object.values(selection).every((value) => value === undefined))
    throw invalidSetting(owner, 'must have ids, a cause, a handler, a failure, a source, a group, or all: true')
}

/** Whether an item of any listing fits the selection. */
export function isSelected(selection: ReadSelection, item: Selectable): boolean {
  if (selection.cause !== undefined && !selection.tree?.has(item.id)) return false
  if (selection.ids !== undefined && !selection.ids.includes(item.id)) return false
  return FILTER_NAMES.every((field) => anyOf(selection[field], (value) => FILTERS[field].fits(item, value)))
}

/** Throws `INVALID_SETTING` for a list of names. What destroys data takes one name at a time. */
export function refuseLists(owner: string, selection: Selection): void {
  const field = FILTER_NAMES.find((name) => valuesOf(selection[name]).length > 1)
  if (field !== undefined) throw invalidSetting(`${owner}.${field}`, 'must be one value. Call it once for each')
}

/** Messages never name `relay` or `worker`. */
export function selectsRowsOnly({ handler }: Selection): boolean {
  return handler !== undefined && valuesOf(handler).every((name) => name === 'relay' || name === 'worker')
}
