import { isFifo } from '../../base/queue-urls.ts'
import type { RouteSetting } from '../../deployment/settings.ts'
import {
  type CheckedRoutes,
  KINDS,
  type Kind,
  type NamedDestination,
  parameterOf,
} from '../../destination/publishers/written-routes.ts'
import type { Resource, Template } from '../../template/cloudformation.ts'
import { placeholder } from './joined-json.ts'
import type { PolicyDocument } from './repeat-policies.ts'

/* Connects the template to the user's own queues, topics and buses. Each address is a CloudFormation parameter. */

const KEYS = 'DestinationKeyArns'
const HAS_KEYS = 'HasDestinationKeys'

const arnPattern = (service: string, resource: string): string =>
  String.raw`arn:aws[a-z-]*:${service}:[a-z0-9-]+:\d{12}:${resource}`

type Service = {
  readonly what: string
  /**
   * Matches an address, without `.fifo`. It allows no `*` or `?`, which would widen the IAM statement, and no `"` or
   * `\`, which would change the JSON of the routes.
   */
  readonly pattern: string
  readonly canBeFifo: boolean
  readonly actions: readonly string[]
  readonly arnOf: (address: unknown) => unknown
}

const SERVICES: Readonly<Record<Kind, Service>> = {
  sqs: {
    what: 'URL of an SQS queue',
    pattern: String.raw`https?://[\w.:-]+/\d{12}/[\w-]+`,
    canBeFifo: true,
    actions: ['sqs:SendMessage'],
    arnOf: queueArnOf,
  },
  'sns-topic': {
    what: 'ARN of an SNS topic',
    pattern: arnPattern('sns', String.raw`[\w-]+`),
    canBeFifo: true,
    actions: ['sns:Publish'],
    arnOf: (arn) => arn,
  },
  'event-bus': {
    what: 'ARN of an event bus',
    pattern: arnPattern('events', String.raw`event-bus/[\w.-]+`),
    canBeFifo: false,
    actions: ['events:DescribeEventBus', 'events:PutEvents'],
    arnOf: (arn) => arn,
  },
}

/** The queue may be in another account, so the account comes from its URL too. */
function queueArnOf(url: unknown): unknown {
  const [account, name] = [3, 4].map((index) => ({ 'Fn::Select': [index, { 'Fn::Split': ['/', url] }] }))
  return { 'Fn::Join': [':', ['arn', { Ref: 'AWS::Partition' }, 'sqs', { Ref: 'AWS::Region' }, account, name]] }
}

/** Returns the routes as the relay reads them, with a placeholder for each address. */
export function withAddresses({ routes }: CheckedRoutes): readonly RouteSetting[] {
  const addressed = (to: NamedDestination) => ({
    ...to,
    [KINDS[to.kind].address]: placeholder({ Ref: parameterOf(to) }),
  })
  return routes.map(({ to, ...selection }) => ({ ...selection, to: to.map(addressed) }))
}

/**
 * Adds a parameter for each destination, and lets the relay and the sweeper (`senders`) send there. Both then run the
 * bundle that has all publishers, so that a later route to a topic needs no other code.
 */
export function connectDestinations(
  template: Template,
  senders: readonly Resource[],
  destinations: readonly NamedDestination[],
): void {
  for (const destination of destinations) template.Parameters[parameterOf(destination)] = parameterFor(destination)
  template.Parameters[KEYS] = {
    Type: 'CommaDelimitedList',
    Description: 'ARNs of the customer managed KMS keys that encrypt these destinations, separated by commas',
    Default: '',
    AllowedPattern: `^(${arnPattern('kms', String.raw`key/[\w-]+`)})?$`,
    ConstraintDescription: 'must be ARNs of KMS keys. IAM does not accept an alias here',
  }
  template.Conditions = { [HAS_KEYS]: { 'Fn::Not': [{ 'Fn::Equals': [{ 'Fn::Join': ['', { Ref: KEYS }] }, ''] }] } }

  for (const { Properties } of senders) {
    const { Properties: policy } = policyOf(template, Properties['Role'])
    const document = policy['PolicyDocument'] as PolicyDocument
    policy['PolicyDocument'] = { ...document, Statement: [...document.Statement, ...statementsFor(destinations)] }
    Properties['Handler'] = JSON.stringify(Properties['Code']).includes('"relay.zip"') ? 'index.relay' : 'index.sweeper'
  }
}

const DESCRIPTION = /^.+ in this Region, for the destination (.+)$/

/** It has no default. With one, a test stage could send its events to production. */
function parameterFor({ kind, name }: NamedDestination): Template['Parameters'][string] {
  const { what, pattern, canBeFifo } = SERVICES[kind]
  // The test kit treats such a name as FIFO, so the deployment must too. Another name can have either kind of address,
  // because a deployed name must never change.
  const mustBeFifo = canBeFifo && isFifo(name)
  const optionalEnding = canBeFifo ? String.raw`(\.fifo)?` : ''
  const ending = mustBeFifo ? String.raw`\.fifo` : optionalEnding

  return {
    Type: 'String',
    Description: `${what} in this Region, for the destination ${name}`,
    AllowedPattern: `^${pattern}${ending}$`,
    ConstraintDescription: `must be the ${what}${mustBeFifo ? ' that ends in .fifo' : ''}`,
  }
}

/** Returns the name of each destination that `--routes` has put into a template, keyed by its parameter. */
export function destinationsIn({ Parameters = {} }: Partial<Template>): ReadonlyMap<string, string> {
  const named = Object.entries(Object(Parameters)).flatMap(([id, parameter]) => {
    const [, name] = DESCRIPTION.exec(Object(parameter).Description) ?? []
    return name === undefined ? [] : [[id, name] as const]
  })
  return new Map(named)
}

function policyOf({ Resources }: Template, roleArn: unknown): Resource {
  const [role] = (roleArn as { readonly 'Fn::GetAtt': readonly string[] })['Fn::GetAtt']
  const policy = Object.values(Resources).find(
    ({ Type, Properties }) => Type === 'AWS::IAM::Policy' && JSON.stringify(Properties['Roles']).includes(`"${role}"`),
  )
  if (policy === undefined) throw new Error(`The prebuilt template has no policy for ${role}`)
  return policy
}

function statementsFor(destinations: readonly NamedDestination[]): readonly object[] {
  const sending = Array.from(
    Map.groupBy(destinations, ({ kind }) => SERVICES[kind]),
    ([{ actions, arnOf }, same]) => ({
      Action: actions,
      Effect: 'Allow',
      Resource: same.map((one) => arnOf({ Ref: parameterOf(one) })),
    }),
  )
  const usingKeys = { Action: ['kms:Decrypt', 'kms:GenerateDataKey'], Effect: 'Allow', Resource: { Ref: KEYS } }
  return [...sending, { 'Fn::If': [HAS_KEYS, usingKeys, { Ref: 'AWS::NoValue' }] }]
}
