import { Stack } from 'aws-cdk-lib'
import type { IConstruct } from 'constructs'

/**
 * Two stacks cannot refer to each other, and the CDK notices that only at synthesis. So the constructs note which
 * stacks use an outbox, and the stack of the outbox does not refer to these.
 */
const used = new WeakMap<Stack, Set<Stack>>()

/** Notes that the stack of `user` refers to the stack of `resource`. */
export function noteUse(user: IConstruct, resource: IConstruct): void {
  const [from, to] = sidesOf(user, resource)
  if (from !== to) used.set(from, (used.get(from) ?? new Set<Stack>()).add(to))
}

/** Whether `user` is in another stack, which is known to refer to the stack of `resource`. */
export function usesStackOf(user: IConstruct, resource: IConstruct): boolean {
  const [from, to] = sidesOf(user, resource)
  return used.get(from)?.has(to) ?? false
}

/** A nested stack that refers to another deployed stack makes its whole deployed stack depend on that one. */
function sidesOf(user: IConstruct, resource: IConstruct): readonly [Stack, Stack] {
  const [from, to] = [Stack.of(user), Stack.of(resource)]
  return deployedStack(from) === deployedStack(to) ? [from, to] : [deployedStack(from), deployedStack(to)]
}

/** Whether `stack` is `parent`, or is nested in it at any depth. */
export function isWithin(stack: Stack | undefined, parent: Stack): boolean {
  return stack !== undefined && (stack === parent || isWithin(stack.nestedStackParent, parent))
}

/** The root of nested stacks. CloudFormation generates the names of the others. */
export function deployedStack(stack: Stack): Stack {
  return stack.nestedStackParent === undefined ? stack : deployedStack(stack.nestedStackParent)
}
