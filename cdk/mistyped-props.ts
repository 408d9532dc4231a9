import { Annotations } from 'aws-cdk-lib'
import type { IConstruct } from 'constructs'
import { checkOptionsLeniently } from '../src/base/lenient-options.ts'

type AllowedProps = Readonly<Record<string, true>>

/**
 * Warns about unknown props. For backward compatibility, it does not throw. `owner` is the construct or option name to
 * show in the warning.
 */
export function checkProps(scope: IConstruct, owner: string, props: object, allowed: AllowedProps): void {
  checkOptionsLeniently(owner, props, allowed)
  warnOfTypos(scope, props, allowed)
}

/**
 * Adds a CDK warning, which fails `cdk synth --strict`, for each prop whose name looks like a typo of an allowed prop.
 * A typo would silently drop a setting such as a KMS key, a retention period or a route filter. Unrelated extra
 * properties, as in `{ ...config, handler }`, get no CDK warning.
 */
export function warnOfTypos(scope: IConstruct, props: object, allowed: AllowedProps): void {
  const values = new Map(Object.entries(props).filter(([, value]) => value !== undefined))
  const unset = Object.keys(allowed).filter((name) => !values.has(name))

  for (const name of values.keys()) {
    const meant = Object.hasOwn(allowed, name) ? undefined : unset.find((other) => isNear(name, other))
    if (meant === undefined) continue
    const message = `${JSON.stringify(name)} is ignored, and "${meant}" is not set. Did you mean "${meant}"?`
    Annotations.of(scope).addWarningV2(`dynamodb-outbox:mistyped-${meant}`, message)
  }
}

/**
 * Returns true if two names differ by at most one typo, ignoring case: a missing, extra or wrong letter, or two
 * adjacent letters swapped.
 */
function isNear(first: string, second: string): boolean {
  const a = first.toLowerCase()
  const b = second.toLowerCase()
  let same = 0
  while (same < a.length && a[same] === b[same]) same += 1

  const x = a.slice(same)
  const y = b.slice(same)
  const isSwap = x[0] === y[1] && x[1] === y[0] && x.slice(2) === y.slice(2)
  return x.slice(1) === y || x === y.slice(1) || x.slice(1) === y.slice(1) || isSwap
}
