import {
  CfnElement,
  CfnOutput,
  CfnResource,
  DefaultTokenResolver,
  type IPostProcessor,
  type IResolvable,
  type IResolveContext,
  Reference,
  Stack,
  StringConcat,
  Tokenization,
} from 'aws-cdk-lib'
import type { PolicyDocument } from 'aws-cdk-lib/aws-iam'
import type { IConstruct } from 'constructs'
import { statementsOf } from './role-policies.ts'
import { isWithin } from './stacks.ts'

/*
 * Must one construct be deployed after another one, which is in another stack? The CDK works that out only after the
 * aspects have run, when it is too late to add a grant. So this file follows the app's references itself.
 *
 * CloudFormation orders *units*. Between two top-level stacks, a unit is a whole stack. Otherwise it is a resource of
 * the innermost stack that contains both constructs, and a nested stack counts as one resource.
 */

/** Whether `user` depends on `used`, directly or through other stacks. Call it in an aspect. */
export function dependsOn(user: IConstruct, used: IConstruct): boolean {
  const common = commonStack(Stack.of(user), Stack.of(used))
  const unitsOf = (parts: readonly IConstruct[]): readonly IConstruct[] =>
    parts.flatMap((one) => unitOf(one, common) ?? [])

  const goals = new Set(unitsOf(used.node.findAll()))
  const found = new Set(unitsOf(user.node.findAll()))
  for (const unit of found) {
    if (goals.has(unit)) return true
    for (const next of unitsOf(targetsOf(unit))) found.add(next)
  }
  return false
}

function commonStack(one: Stack | undefined, other: Stack): Stack | undefined {
  return one === undefined || isWithin(other, one) ? one : commonStack(one.nestedStackParent, other)
}

/** Returns undefined for a construct that is outside of `common`, or that is not part of a template. */
function unitOf(construct: IConstruct, common: Stack | undefined): IConstruct | undefined {
  if (!Stack.isStack(construct) && !CfnElement.isCfnElement(construct)) return undefined

  let stack: Stack | undefined = Stack.of(construct)
  if (stack === common) return Stack.isStack(construct) ? undefined : (nestedStackOf(construct) ?? construct)
  while (stack !== undefined && stack.nestedStackParent !== common) stack = stack.nestedStackParent
  return stack
}

/** Returns the nested stack that this element of its parent deploys, if any. */
function nestedStackOf(element: CfnElement): IConstruct | undefined {
  if (!CfnResource.isCfnResource(element) || element.cfnResourceType !== 'AWS::CloudFormation::Stack') return undefined
  return element.stack.node.findAll().find((one) => Stack.isStack(one) && one.nestedStackResource === element)
}

/** Returns the constructs that a unit refers to, or was told to wait for. */
function targetsOf(unit: IConstruct): readonly IConstruct[] {
  // A nested stack's parameters and dependencies are in its resource, which is not one of its children.
  const inParent = Stack.isStack(unit) && unit.nestedStackResource ? [unit.nestedStackResource] : []
  const parts = [...unit.node.findAll(), ...inParent]
  const finder = new ReferenceFinder()
  for (const part of parts) finder.search(part)

  const declared = [...unit.node.scopes, ...parts].flatMap((one) => [
    ...one.node.dependencies,
    ...(Stack.isStack(one) && parts.includes(one) ? one.dependencies : []),
    ...(CfnResource.isCfnResource(one) ? one.obtainDependencies() : []),
  ])
  return [...finder.targets, ...[...new Set(declared)].flatMap(({ node }) => node.findAll())]
}

/** Collects the targets of references, and leaves the constructs as they are, because later aspects may change them. */
class ReferenceFinder extends DefaultTokenResolver {
  readonly targets = new Set<IConstruct>()

  constructor() {
    super(new StringConcat())
  }

  search(part: IConstruct): void {
    if (CfnElement.isCfnElement(part))
      ignoreErrors(() => Tokenization.resolve(valuesOf(part), { scope: part, resolver: this, preparing: true }))
  }

  /** Always returns a string. For an intrinsic that gives a list, `toJsonString` would add a resource to the stack. */
  override resolveToken(token: IResolvable, context: IResolveContext, postProcessor: IPostProcessor): string {
    if (Reference.isReference(token)) this.targets.add(token.target)
    // Resolving a policy document would freeze its statements.
    else if ('addStatements' in token)
      ignoreErrors(() => context.resolve(statementsOf(token as PolicyDocument).map((one) => one.toStatementJson())))
    else ignoreErrors(() => super.resolveToken(standInFor(token), context, postProcessor))
    return 'token'
  }
}

/** A lazy value may need an aspect that has not run yet. If it is really broken, the CDK reports that. */
function ignoreErrors(resolve: () => unknown): void {
  try {
    resolve()
  } catch {
    // The search continues with the next value.
  }
}

/** A lazy value caches its first result, in newer versions of the CDK in its `inner` token. A stand-in takes that write. */
function standInFor(token: object): IResolvable {
  const inner: unknown = Reflect.get(token, 'inner')
  const hasInner = typeof inner === 'object' && inner !== null
  return Object.create(token, hasInner ? { inner: { value: standInFor(inner) } } : {})
}

/** The CDK has no public API for a resource's unresolved properties. */
function valuesOf(part: IConstruct): readonly unknown[] {
  if (CfnResource.isCfnResource(part)) return [Reflect.get(part, 'cfnProperties'), Reflect.get(part, 'rawOverrides')]
  return part instanceof CfnOutput ? [part.value] : []
}
