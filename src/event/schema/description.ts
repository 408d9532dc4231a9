/** A part of a JSON Schema, with some keywords of our own. */
export type Description = {
  readonly type?: string | readonly string[]
  readonly const?: unknown
  readonly enum?: readonly unknown[]
  readonly default?: unknown
  readonly properties?: Readonly<Record<string, Description>>
  readonly required?: readonly string[]
  readonly additionalProperties?: Description | boolean
  readonly prefixItems?: readonly Description[]
  readonly items?: Description | boolean
  readonly anyOf?: readonly Description[]
  readonly oneOf?: readonly Description[]
  readonly allOf?: readonly Description[]
  readonly $ref?: string
  readonly $defs?: Readonly<Record<string, Description>>
  /** Returns the default as it is now. It can depend on the time, or on the current request. */
  readonly getDefault?: () => unknown
  /** Describes the schema that is chosen for a value. */
  readonly describeFor?: (value: unknown) => Description
  /** It may have a default, whose value its library does not show. */
  readonly hidesDefault?: boolean
  /** It accepts a missing value. */
  readonly isOptional?: boolean
  /** Returns what replaces an invalid value. */
  readonly getFallback?: () => unknown
  /** The value is changed before it is checked, so it need not look as described. */
  readonly isPreprocessed?: boolean
  /** Zod's `unknown` or `any`, without a fallback or a transform of its own. */
  readonly isUnchecked?: boolean
}

export type Side = 'input' | 'output'

/** The converter of Standard JSON Schema. */
export type Converter = Readonly<Record<Side, (options: object) => Description>>
export const TARGET = 'draft-2020-12'

/** Describes each part of a schema once, so a recursive schema gets a description that contains itself. */
export function describeParts<Part extends object>(
  root: Part,
  describePart: (part: Part, describe: (inner: Part) => Description) => Description,
): Description {
  const known = new WeakMap<Part, Description>()
  const describe = (part: Part): Description => {
    const found = known.get(part)
    if (found) return found
    const description = {}
    known.set(part, description)
    return Object.assign(description, describePart(part, describe))
  }
  return describe(root)
}
