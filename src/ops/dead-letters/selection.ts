import { checkOptions, invalidSetting, isText } from '../../options.ts'
import { covers } from '../system.ts'
import { type DeadItem, failureKind } from './dead-item.ts'

/** Selects the dead letters that match all of these. Set at least one. */
export type Selection = {
  /** Whole event ids. */
  readonly ids?: readonly string[]
  /** `consumer/handler`, or `consumer`. For all dead rows: `relay` or `worker`. For messages that SQS moved: `sqs`. */
  readonly handler?: string
  /** A part of the reason, or of `failure` in the groups of `listDeadLetters`. */
  readonly failure?: string
  /** The source of the events. */
  readonly source?: string
  /** The group of the events. */
  readonly group?: string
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
  if (handler !== undefined && !isText(handler))
    throw invalidSetting(`${owner}.handler`, 'must be the name of a handler, as "consumer/handler"')
  if (failure !== undefined && !isText(failure))
    throw invalidSetting(`${owner}.failure`, 'must be a part of the failure text')
  for (const [field, name] of Object.entries({ source, group }))
    if (name !== undefined && !isText(name)) throw invalidSetting(`${owner}.${field}`, 'must be a name')
  if (all !== undefined && all !== true) throw invalidSetting(`${owner}.all`, 'must be true, or left out')
  if (Object.values(selection).every((value) => value === undefined))
    throw invalidSetting(owner, 'must have ids, a handler, a failure, a source, a group, or all: true')
}

export function isSelected({ ids, handler, failure, source, group }: Selection, item: DeadItem): boolean {
  if (ids !== undefined && !ids.includes(item.id)) return false
  // `pull` is the deprecated name of `worker`.
  const name = handler === 'pull' && item.where === 'row' ? 'worker' : handler
  if (name !== undefined && ![item.handler, ...(item.handlers ?? [])].some((one) => covers(name, one))) return false
  if ((source !== undefined && item.source !== source) || (group !== undefined && item.group !== group)) return false
  return failure === undefined || item.reason.includes(failure) || failureKind(item.reason).includes(failure)
}

/** Messages never name `relay` or `worker`. */
export function selectsRowsOnly({ handler }: Selection): boolean {
  return handler === 'relay' || handler === 'worker'
}
