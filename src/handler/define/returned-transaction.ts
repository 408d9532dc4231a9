import { propertyOf } from '../../base/errors.ts'
import { isObject, isText } from '../../base/members.ts'
import { wasPassed } from '../../transaction/send/in-handler.ts'

/** The properties that `transact` and `ctx.commit` take. An object with any other is probably the handler's own data. */
const PARTS = new Set(['writes', 'items', 'events', 'cancels', 'next'])

/**
 * Whether a returned value is a transaction with an action, event or cancel that the running handler has not passed to
 * `ctx.commit` or `transact`. The results of those calls have `events` and `cancels` too, in another form.
 */
export function isUncommitted(value: unknown): boolean {
  if (!isObject(value) || Array.isArray(value) || !Object.keys(value).every((name) => PARTS.has(name))) return false

  const listOf = (name: string): readonly unknown[] => [propertyOf(value, name)].flat()
  const parts = [
    ...[...listOf('writes'), ...listOf('items')].filter(isWrite),
    ...listOf('events').filter((event) => hasSource(event) && propertyOf(event, 'id') === undefined),
    ...listOf('cancels').filter((cancel) => hasSource(cancel) && propertyOf(cancel, 'status') === undefined),
  ]
  return !parts.every(wasPassed)
}

const isWrite = (action: unknown): boolean =>
  ['Put', 'Update', 'Delete'].some((name) => isObject(propertyOf(action, name)))

const hasSource = (part: unknown): boolean => isText(propertyOf(part, 'source'))
