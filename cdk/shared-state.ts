/**
 * Returns the process's one `WeakMap` of this name. An app can load two copies of this package, for example one with
 * `require` and one with `import`, and their constructs must know of each other.
 */
export function sharedWeakMap<Key extends WeakKey, Value>(name: string): WeakMap<Key, Value> {
  const key = Symbol.for(`dynamodb-outbox.cdk.${name}`)
  const scope = globalThis as { [key: symbol]: WeakMap<Key, Value> | undefined }
  scope[key] ??= new WeakMap()
  return scope[key]
}
