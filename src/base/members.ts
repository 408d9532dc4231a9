/** Whether this is an object of any class, or an array. */
export function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}

/** Whether this is an object such as `{ a: 1 }`. That is much quicker than to ask for each class that it could have. */
export function isPlain(value: object): boolean {
  return Object.getPrototypeOf(value) === Object.prototype
}

/**
 * A new object with the converted values of this one. It leaves out those that become undefined. This runs several times
 * for each event, and `Object.entries` with `Object.fromEntries` takes several times as long.
 */
export function mapProperties<Value>(
  members: object,
  convert: (value: unknown) => Value | undefined,
): Record<string, Value> {
  let mapped: Record<string, Value> = {}
  for (const name of Object.keys(members)) {
    const value = convert((members as Readonly<Record<string, unknown>>)[name])
    if (value === undefined) continue
    // An assignment to this name would set the prototype.
    if (name === '__proto__') mapped = { ...mapped, [name]: value }
    else mapped[name] = value
  }
  return mapped
}
