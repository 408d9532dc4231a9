/** A handler of one event type, as `consumer/handler`. */
type Taker = {
  readonly name: string
  /** The handlers of that type in all versions that have this one, including itself. */
  readonly beside: ReadonlySet<string>
}

/**
 * Whether `other` is a *rival* of `taker`: a name that may belong to the same handler. Renames are not recorded, so any
 * two handlers of an event type count if no consumer version has had both. But if the consumer itself was renamed, a
 * handler that has kept its own name is paired only with itself. `takers` are the type's handlers in all versions.
 */
export function isRival(takers: readonly Taker[], { name, beside }: Taker, other: string): boolean {
  /** Whether the handler `one` also exists under the consumer name of `next`. */
  const hasTwin = (one: string, next: string): boolean => {
    const twin = next.slice(0, next.indexOf('/') + 1) + ownPart(one)
    return twin !== one && takers.some((taker) => taker.name === twin)
  }

  if (beside.has(other)) return false
  return ownPart(name) === ownPart(other) || !(hasTwin(name, other) || hasTwin(other, name))
}

const ownPart = (name: string): string => name.slice(name.indexOf('/') + 1)
