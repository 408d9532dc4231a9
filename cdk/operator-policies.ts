import { Annotations, Stack } from 'aws-cdk-lib'
import {
  type AddToPrincipalPolicyResult,
  type IGrantable,
  type IGroup,
  type IIdentity,
  type IPrincipal,
  type IRole,
  type IUser,
  ManagedPolicy,
  PolicyStatement,
  Role,
} from 'aws-cdk-lib/aws-iam'
import { Construct, DependencyGroup, type IConstruct } from 'constructs'

/** IAM's limits for all inline policies of one identity together, in characters. */
export const INLINE_LIMITS = { role: 10_240, group: 5_120, user: 2_048 }
/** The rest stays free for the identity's other policies. */
const INLINE_SHARE = 0.6
/** IAM allows 6,144 characters. The rest is a margin, because the lengths of most ARNs are estimated. */
export const MANAGED_CHARACTERS = 5_600
/** So many managed policies can be attached to one identity. For a group, AWS cannot raise this quota. */
export const MAX_MANAGED = 10
/** `{"Effect":"Allow","Action":[],"Resource":[]},` */
const STATEMENT_CHARACTERS = 46
/** For an ARN or name that is known only at deployment. The ARN of a queue with the longest name has about 125. */
const REFERENCE_CHARACTERS = 140
/** For a partition, Region or account. */
const PSEUDO_CHARACTERS = 16

type Kind = keyof typeof INLINE_LIMITS
/** What the grants have used of an identity. An identity can be imported several times. */
type Usage = { readonly inline: { characters: number }; managed: number }

/** A policy, with one statement for each list of actions with its conditions. */
type FilledPolicy = {
  readonly room: number
  readonly used: { characters: number }
  readonly statements: Map<string, { readonly statement: PolicyStatement; readonly added: AddToPrincipalPolicyResult }>
  readonly add: (statement: PolicyStatement) => AddToPrincipalPolicyResult
}

const operators = new WeakMap<IPrincipal, IPrincipal>()
const usages = new WeakMap<IConstruct, Map<string, Usage>>()

/**
 * Returns the grantee in a form that keeps its policies within IAM's limits. Grants fill a part of what it may have
 * inline, and then managed policies. The CDK does that by itself only for a role that it creates.
 */
export function withinPolicyLimits(grantee: IGrantable): IGrantable {
  const principal = grantee.grantPrincipal
  if (!('attachInlinePolicy' in principal) || Role.isRole(principal)) return grantee
  const known = operators.get(principal)
  if (known !== undefined) return known
  // It inherits everything else, because the grants of keys and queues look at the principal's stack and account.
  const operator: IPrincipal = Object.create(principal)
  Object.defineProperties(operator, {
    grantPrincipal: { value: operator },
    addToPrincipalPolicy: { value: createFiller(principal as IIdentity) },
  })
  operators.set(principal, operator).set(operator, operator)
  return operator
}

function createFiller(identity: IIdentity): IPrincipal['addToPrincipalPolicy'] {
  const kind: Kind = 'groupName' in identity ? 'group' : 'userName' in identity ? 'user' : 'role'
  const usage = usageOf(identity, kind)
  const granted = new Map<string, AddToPrincipalPolicyResult>()
  let managed = 0
  let policy: FilledPolicy = {
    room: INLINE_LIMITS[kind] * INLINE_SHARE,
    used: usage.inline,
    statements: new Map(),
    add: (statement) => identity.addToPrincipalPolicy(statement),
  }
  // An immutable role takes no policy. That shows only in its answer to the first statement.
  let takesPolicies = false

  const grant = ({ actions, conditions }: PolicyStatement, arn: string): AddToPrincipalPolicyResult => {
    const resolved: unknown = Stack.of(identity).resolve(arn)
    const list = JSON.stringify([actions, conditions])
    const cost = (): number =>
      estimatedLength(resolved) + '"",'.length + (policy.statements.has(list) ? 0 : list.length + STATEMENT_CHARACTERS)
    if (takesPolicies && policy.used.characters + cost() > policy.room) {
      managed += 1
      usage.managed += 1
      policy = createManagedPolicy(identity, kind, managed)
    }
    policy.used.characters += cost()
    if (takesPolicies) warnIfFull(identity, kind, usage)
    const earlier = policy.statements.get(list)
    earlier?.statement.addResources(arn)
    if (earlier !== undefined) return earlier.added
    // A key that was imported by its alias is granted as `key/*`. Only the condition narrows that.
    const statement = new PolicyStatement({ actions, conditions, resources: [arn] })
    const added = policy.add(statement)
    policy.statements.set(list, { statement, added })
    takesPolicies = Construct.isConstruct(added.policyDependable)
    return added
  }

  return (statement) => {
    const results = statement.resources.map((arn) => {
      // Logical ids are unique only within a stack, so references count as equal only if they are the same token.
      const key = JSON.stringify([statement.actions, statement.conditions, arn])
      const added = granted.get(key) ?? grant(statement, arn)
      granted.set(key, added)
      return added
    })
    const policyDependable = new DependencyGroup(...results.flatMap((added) => added.policyDependable ?? []))
    return { statementAdded: results.every(({ statementAdded }) => statementAdded), policyDependable }
  }
}

function createManagedPolicy(identity: IIdentity, kind: Kind, count: number): FilledPolicy {
  const attached = {
    role: { roles: [identity as IRole] },
    group: { groups: [identity as IGroup] },
    user: { users: [identity as IUser] },
  }
  const policy = new ManagedPolicy(identity, `OperateOutbox${count}`, attached[kind])
  return {
    room: MANAGED_CHARACTERS,
    used: { characters: 0 },
    statements: new Map(),
    add: (statement) => {
      policy.addStatements(statement)
      return { statementAdded: true, policyDependable: policy }
    },
  }
}

type Intrinsic = { Ref?: string; 'Fn::GetAtt'?: [string, string]; 'Fn::Join'?: [string, unknown] }

/** The length of a value of a template. `arnLength` estimates an attribute of a resource from its logical id. */
export function estimatedLength(resolved: unknown, arnLength = (_id: string): number => REFERENCE_CHARACTERS): number {
  if (typeof resolved === 'string') return resolved.length
  const { Ref = '', 'Fn::GetAtt': attribute, 'Fn::Join': join } = resolved as Intrinsic
  // The list of a `Fn::Join` can itself be a function, such as `Fn::Split`.
  if (Array.isArray(join?.[1])) return join[1].reduce((sum: number, part) => sum + estimatedLength(part, arnLength), 0)
  if (attribute !== undefined) return arnLength(attribute[0])
  return Ref.startsWith('AWS::') ? PSEUDO_CHARACTERS : REFERENCE_CHARACTERS
}

function usageOf(identity: IIdentity, kind: Kind): Usage {
  const { root } = identity.node
  const all = usages.get(root) ?? new Map<string, Usage>()
  const name: unknown = Stack.of(identity).resolve(Reflect.get(identity, `${kind}Name`))
  const key = typeof name === 'string' ? `${Stack.of(identity).account} ${kind} ${name}` : identity.node.path
  const usage = all.get(key) ?? { inline: { characters: 0 }, managed: 0 }
  usages.set(root, all.set(key, usage))
  return usage
}

function warnIfFull(identity: IIdentity, kind: Kind, { inline, managed }: Usage): void {
  if (managed <= MAX_MANAGED && inline.characters <= INLINE_LIMITS[kind]) return
  Annotations.of(identity).addWarningV2(
    'dynamodb-outbox:operator-policies',
    `grantOperate needs more than the ${MAX_MANAGED} managed policies that IAM allows for this ${kind}, so the deployment may fail. Divide the consumers among several roles.`,
  )
}
