import { types } from 'node:util'
import type { NewEvent } from '../event/event.ts'
import { jsonText } from '../event/json.ts'
import { validateEvent } from '../event/validate.ts'

/** Deeper than the deepest item of DynamoDB, also as AttributeValues. What lies below is refused later. */
const MAX_DEPTH = 100

/**
 * Copies an action, so that later changes of the caller's objects do not reach the request. Objects keep their class,
 * because it decides how they are stored.
 */
export function snapshot<Value>(value: Value, ancestors: readonly object[] = []): Value {
  if (typeof value !== 'object' || value === null) return value
  if (ancestors.length > MAX_DEPTH || ancestors.includes(value)) return value
  const path = [...ancestors, value]
  return copyObject(value, (member) => snapshot(member, path)) as Value
}

function copyObject(value: object, copy: (member: unknown) => unknown): object {
  if (Array.isArray(value)) return value.map(copy)
  if (types.isSet(value)) return new Set([...value].map(copy))
  if (types.isMap(value)) return new Map([...value].map(([name, member]) => [name, copy(member)]))
  if (ArrayBuffer.isView(value)) return Buffer.from(new Uint8Array(value.buffer, value.byteOffset, value.byteLength))
  if (types.isAnyArrayBuffer(value)) return value.slice(0)
  if (types.isDate(value) || types.isBoxedPrimitive(value) || 'toAttributeValue' in value) return value
  const members = Object.fromEntries(Object.entries(value).map(([name, member]) => [name, copy(member)]))
  return Object.setPrototypeOf(members, Object.getPrototypeOf(value))
}

/** Copies an event, with its data as JSON reads it now. A wrong event is refused later, with its place in the call. */
export function snapshotEvent(event: NewEvent): NewEvent {
  try {
    const { headers, data, ...valid } = validateEvent(event, 'event')
    return { ...event, ...valid, ...(event.headers && { headers }), data: JSON.parse(jsonText(data, 'data')) }
  } catch {
    return event
  }
}
