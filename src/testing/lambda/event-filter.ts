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
  | { readonly 'anything-but': string | readonly string[] | { readonly prefix: string } | { readonly suffix: string } }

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
  if ('exists' in rule) {
    const isLeaf = value !== undefined && (typeof value !== 'object' || value === null)
    return isLeaf === rule.exists
  }

  if (typeof value !== 'string') return false
  if ('prefix' in rule) return value.startsWith(rule.prefix)
  if ('suffix' in rule) return value.endsWith(rule.suffix)
  if ('equals-ignore-case' in rule) return value.toLowerCase() === rule['equals-ignore-case'].toLowerCase()

  const excluded = rule['anything-but']
  if (typeof excluded === 'string') return value !== excluded
  return isTexts(excluded) ? !excluded.includes(value) : !matchesRule(value, excluded)
}

function isRules(rules: FilterPattern | readonly FilterRule[]): rules is readonly FilterRule[] {
  return Array.isArray(rules)
}

function isTexts(
  value: readonly string[] | { readonly prefix: string } | { readonly suffix: string },
): value is readonly string[] {
  return Array.isArray(value)
}
