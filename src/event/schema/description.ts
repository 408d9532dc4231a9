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
  /** Returns what replaces an invalid value. */
  readonly getFallback?: () => unknown
  /** The value is changed before it is checked, so it need not look as described. */
  readonly isPreprocessed?: boolean
  /** Zod's `unknown` or `any`, without a fallback or a transform of its own. */
  readonly isUnchecked?: boolean
}

export type Side = 'input' | 'output'
