import { checkOptions, invalidSetting, isText } from '../../base/options.ts'
import { anyOf, checkSeveral, type Several, valuesOf } from '../several.ts'
import { covers } from '../system.ts'
import { type DeadItem, failureKind } from './dead-item.ts'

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
  /** Selects every dead letter. */
  readonly all?: true
}

const SELECTION = { ids: true, handler: true, failure: true, source: true, group: true, all: true } satisfies Record<
  keyof Selection,
  true
>

/** Throws `INVALID_SETTING` for an empty selection, so that an empty variable does not select everything. */
export function checkSelection(owner: string, selection: Selection): void {
  checkOptions(owner, selection, SELECTION)
  const { ids, handler, failure, source, group, all } = selection
  if (ids !== undefined && !(Array.isArray(ids) && ids.length > 0 && ids.every(isText)))
    throw invalidSetting(`${owner}.ids`, 'must be a list with at least one event id')
  const check = (field: string, names: Several | undefined, rule: string): void =>
    checkSeveral(`${owner}.${field}`, names, (name) => {
      if (!isText(name)) throw invalidSetting(`${owner}.${field}`, rule)
    })
  check('handler', handler, 'must be the name of a handler, as "consumer/handler"')
  check('failure', failure, 'must be a part of the failure text')
  check('source', source, 'must be a name')
  check('group', group, 'must be a name')
  if (all !== undefined && all !== true) throw invalidSetting(`${owner}.all`, 'must be true, or left out')
  if (Object.values(selection).every((value) => value === undefined))
    throw invalidSetting(owner, 'must have ids, a handler, a failure, a source, a group, or all: true')
}

export function isSelected({ ids, handler, failure, source, group }: Selection, item: DeadItem): boolean {
  if (ids !== undefined && !ids.includes(item.id)) return false
  const isHandler = (typed: string): boolean => {
    // `pull` is the deprecated name of `worker`.
    const name = typed === 'pull' && item.where === 'row' ? 'worker' : typed
    return [item.handler, ...(item.handlers ?? [])].some((one) => covers(name, one))
  }
  return (
    anyOf(handler, isHandler) &&
    anyOf(source, (name) => item.source === name) &&
    anyOf(group, (name) => item.group === name) &&
    anyOf(failure, (text) => item.reason.includes(text) || failureKind(item.reason).includes(text))
  )
}

/** Throws `INVALID_SETTING` for a list of names. What destroys data takes one name at a time. */
export function refuseLists(owner: string, { handler, failure, source, group }: Selection): void {
  for (const [field, names] of Object.entries({ handler, failure, source, group }))
    if (valuesOf(names).length > 1)
      throw invalidSetting(`${owner}.${field}`, 'must be one value. Call it once for each')
}

/** Messages never name `relay` or `worker`. */
export function selectsRowsOnly({ handler }: Selection): boolean {
  return handler !== undefined && valuesOf(handler).every((name) => name === 'relay' || name === 'worker')
}
