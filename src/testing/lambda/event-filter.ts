import { invalidSetting } from '../../base/options.ts'

/**
 * A Lambda event filter pattern, such as `{ eventName: ['INSERT'] }`. It mirrors the record's structure, with an array
 * of rules for each field to match. A rule is an exact value, or one of the operators `prefix`, `suffix`, `exists`,
 * `equals-ignore-case` and `anything-but`.
 * @opaque
 */
export type FilterPattern = { readonly [key: string]: FilterPattern | readonly FilterRule[] }

export type FilterRule =
  | string
  | number
  | boolean
  | null
  | { readonly prefix: string }
  | { readonly suffix: string }
  | { readonly exists: boolean }
  | { readonly 'equals-ignore-case': string }
  | { readonly 'anything-but': Excluded }

type Texts = string | readonly string[]

/** The values that `anything-but` excludes. */
type Excluded =
  | Texts
  | number
  | readonly number[]
  | { readonly prefix: Texts }
  | { readonly suffix: Texts }
  | { readonly 'equals-ignore-case': Texts }
  | { readonly wildcard: Texts }

/**
 * Returns true if the record matches all fields of at least one pattern, or if there are no patterns. Call
 * `checkFilter` first to reject unsupported rules.
 */
export function matchesFilter(record: unknown, patterns: readonly FilterPattern[]): boolean {
  return patterns.length === 0 || patterns.some((pattern) => matchesPattern(record, pattern))
}

/** Throws `INVALID_SETTING` for a rule that is not supported. */
export function checkFilter(pattern: FilterPattern, path = 'filter'): void {
  for (const [key, rules] of Object.entries(pattern)) {
    const at = `${path}.${key}`
    if (!isRules(rules)) checkFilter(rules, at)
    else if (!rules.every(isSupported))
      throw invalidSetting(at, `must have only values and the rules ${[...OPERATORS].join(', ')}`)
  }
}

const OPERATORS: ReadonlySet<string> = new Set(['prefix', 'suffix', 'exists', 'equals-ignore-case', 'anything-but'])

function isSupported(rule: FilterRule): boolean {
  if (typeof rule !== 'object' || rule === null) return true
  const names = Object.keys(rule)
  return names.length === 1 && names.every((name) => OPERATORS.has(name))
}

function matchesPattern(value: unknown, pattern: FilterPattern): boolean {
  return Object.entries(pattern).every(([key, rules]) => {
    const field = typeof value === 'object' && value !== null ? (value as Record<string, unknown>)[key] : undefined
    return isRules(rules) ? rules.some((rule) => matchesRule(field, rule)) : matchesPattern(field, rules)
  })
}

function matchesRule(value: unknown, rule: FilterRule): boolean {
  if (Array.isArray(value)) return value.some((item) => matchesRule(item, rule))
  if (typeof rule !== 'object' || rule === null) return value === rule

  const isLeaf = value !== undefined && (typeof value !== 'object' || value === null)
  if ('exists' in rule) return isLeaf === rule.exists
  // As on AWS, `null` and a value of another type match `anything-but`, but a missing field does not.
  if ('anything-but' in rule) return isLeaf && !isExcluded(value, rule['anything-but'])

  if (typeof value !== 'string') return false
  if ('prefix' in rule) return value.startsWith(rule.prefix)
  if ('suffix' in rule) return value.endsWith(rule.suffix)
  return 'equals-ignore-case' in rule && value.toLowerCase() === rule['equals-ignore-case'].toLowerCase()
}

function isExcluded(value: unknown, excluded: Excluded): boolean {
  if (Array.isArray(excluded)) return excluded.includes(value)
  if (typeof excluded !== 'object' || excluded === null) return value === excluded

  return Object.entries(excluded).some(([operator, texts]: [string, Texts]) =>
    [texts]
      .flat()
      .some((text) =>
        operator === 'wildcard' ? matchesWildcard(value, text) : matchesRule(value, { [operator]: text } as FilterRule),
      ),
  )
}

/** In `wildcard`, `*` stands for any text, and a backslash escapes `*` or itself. */
function matchesWildcard(value: unknown, wildcard: string): boolean {
  const source = wildcard.replace(/\\[*\\]|[$()*+.?[\\\]^{|}]/g, (part) => {
    if (part === '*') return '.*'
    return part.length === 1 ? `\\${part}` : part
  })
  return typeof value === 'string' && new RegExp(`^${source}$`, 's').test(value)
}

function isRules(rules: FilterPattern | readonly FilterRule[]): rules is readonly FilterRule[] {
  return Array.isArray(rules)
}
