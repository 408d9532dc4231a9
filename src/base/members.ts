/** Whether this is an object of any class, or an array. */
export function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}

/**
 * Whether this is a plain object such as `{ a: 1 }`. Checking the prototype is much faster than testing for each
 * possible class.
 */
export function isPlain(value: object): boolean {
  return Object.getPrototypeOf(value) === Object.prototype
}

/** Returns whether the value is a non-empty string. */
export function isText(value: unknown): value is string {
  return typeof value === 'string' && value !== ''
}

/**
 * Returns those of the named members that a spread of `object` would drop, or undefined if there are none. It runs for
 * each transaction, so it allocates nothing for an object literal.
 */
export function inheritedMembers(object: object, names: object): Record<string, unknown> | undefined {
  let inherited: Record<string, unknown> | undefined
  for (const name in names) {
    if (Object.prototype.propertyIsEnumerable.call(object, name) || !Object.hasOwn(names, name)) continue
    const value: unknown = Reflect.get(object, name)
    if (value !== undefined) inherited = { ...inherited, [name]: value }
  }
  return inherited
}

/**
 * Returns a new object with `convert` applied to each property value. Omits the properties for which `convert` returns
 * undefined. It uses a plain loop because it runs several times per event, and `Object.entries` with
 * `Object.fromEntries` is several times slower.
 */
export function mapProperties<Value>(
  members: object,
  convert: (value: unknown) => Value | undefined,
): Record<string, Value> {
  let mapped: Record<string, Value> = {}
  for (const name of Object.keys(members)) {
    const value = convert((members as Readonly<Record<string, unknown>>)[name])
    if (value === undefined) continue
    // Assigning to `__proto__` would set the object's prototype instead of creating a property.
    if (name === '__proto__') mapped = { ...mapped, [name]: value }
    else mapped[name] = value
  }
  return mapped
}

/** What {@link omitUndefined} returns. */
type WithoutUndefined<Properties> = { [Key in keyof Properties]?: Exclude<Properties[Key], undefined> }

/**
 * Leaves out properties that are undefined. `exactOptionalPropertyTypes` does not allow undefined for an optional
 * property.
 */
export function omitUndefined<Properties extends object>(properties: Properties): WithoutUndefined<Properties> {
  return mapProperties(properties, (value) => value) as WithoutUndefined<Properties>
}
