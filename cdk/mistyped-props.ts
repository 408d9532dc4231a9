import { Annotations } from 'aws-cdk-lib'
import type { IConstruct } from 'constructs'
import { checkOptionsLeniently } from '../src/base/lenient-options.ts'

type Allowed = Readonly<Record<string, true>>

/** Warns of unknown props, which a released version accepted. `owner` names them in the warning. */
export function checkProps(scope: IConstruct, owner: string, props: object, allowed: Allowed): void {
  checkOptionsLeniently(owner, props, allowed)
  warnOfTypos(scope, props, allowed)
}

/**
 * A mistyped prop can cost a key, a retention or the filter of a route. So it gets a warning of CDK, which fails
 * `cdk synth --strict`. Other members, as in `{ ...config, handler }`, do not.
 */
export function warnOfTypos(scope: IConstruct, props: object, allowed: Allowed): void {
  const values = new Map(Object.entries(props).filter(([, value]) => value !== undefined))
  const unset = Object.keys(allowed).filter((name) => !values.has(name))
  for (const name of values.keys()) {
    const meant = Object.hasOwn(allowed, name) ? undefined : unset.find((other) => isNear(name, other))
    if (meant === undefined) continue
    const message = `${JSON.stringify(name)} is ignored, and "${meant}" is not set. Did you mean "${meant}"?`
    Annotations.of(scope).addWarningV2(`dynamodb-outbox:mistyped-${meant}`, message)
  }
}

/** Whether two names differ only in case, and in one letter or two swapped ones. */
function isNear(first: string, second: string): boolean {
  const [a, b] = [first.toLowerCase(), second.toLowerCase()]
  let same = 0
  while (same < a.length && a[same] === b[same]) same += 1
  const [x, y] = [a.slice(same), b.slice(same)]
  const isSwap = x[0] === y[1] && x[1] === y[0] && x.slice(2) === y.slice(2)
  return x.slice(1) === y || x === y.slice(1) || x.slice(1) === y.slice(1) || isSwap
}
