import { deriveRoutes, handlerNames } from '../../deployment/declaration.ts'
import { declaredDecodeFirst, declaredEmits, declaredHash, declaredTypes } from '../../deployment/declared-types.ts'
import { describeLargeParameter, environmentBytes, MAX_ENVIRONMENT_BYTES } from '../../deployment/deployed-sizes.ts'
import { type RoutesFile, splitRoutes } from '../../deployment/routes-file.ts'
import { type RouteSetting, VARIABLES } from '../../deployment/settings.ts'
import type { CheckedRoutes } from '../../relay/publishers/written-routes.ts'
import { usageError } from '../io.ts'
import type { Output, Resource, Template } from './cloudformation.ts'
import {
  copyForConsumer,
  isAboutConsumer,
  outputKey,
  repeatPerConsumer,
  SAMPLE_CONSUMER_ID,
  type TemplateConsumer,
} from './consumer-part.ts'
import { joinText, PLACEHOLDER, parseJoined, placeholder } from './joined-json.ts'
import { connectDestinations, withAddresses } from './own-destinations.ts'
import { type PolicyDocument, repeatInPolicy, splitPolicy } from './repeat-policies.ts'

type Consumers = readonly TemplateConsumer[]
type Variables = { Variables: Record<string, unknown> }

const LAYER = 'OutboxRelayRoutesLayer'

/**
 * Expands the prebuilt single-consumer template into a template for all `consumers`, which may be none, and for the
 * `written` routes. `routesFile` is set if the routes need a Lambda layer. Throws a usage error if the result exceeds an
 * AWS limit.
 */
export function repeatConsumer(
  built: Template,
  consumers: Consumers,
  written: CheckedRoutes,
): { readonly template: Template; readonly routesFile: RoutesFile | undefined } {
  const template = structuredClone(built)
  const { Resources, Outputs } = template
  const own = take(Resources, isAboutConsumer)
  const outputs = take(Outputs, (key) => key.startsWith(SAMPLE_CONSUMER_ID))

  const shared = Object.entries(Resources).filter(([, resource]) => isAboutConsumer(resource))
  const senders = shared.filter(([, { Type }]) => Type === 'AWS::Lambda::Function')
  const ownRoutes = withAddresses(written)
  for (const [id, { Type }] of shared) if (Type !== 'AWS::Lambda::Function') extend(template, id, consumers, ownRoutes)
  const functions = senders.map(([, sender]) => sender)
  const routesFile = setRoutes(template, functions, consumers, ownRoutes)
  if (ownRoutes.length > 0) connectDestinations(template, functions, written.destinations)

  for (const consumer of consumers) {
    for (const [id, resource] of copyForConsumer(consumer, own))
      Resources[id] = declare(
        resource,
        consumer,
        senders.map(([id]) => id),
      )
    for (const [key, output] of outputs)
      addOutput(template, key, outputKey(consumer, key), copyForConsumer(consumer, output))
  }

  template.Description = `Transactional outbox${consumers.length === 0 ? '' : ' with its consumers'}, made by dynamodb-outbox`
  template.Parameters['CodeBucket'] = {
    ...template.Parameters['CodeBucket'],
    Description: 'S3 bucket with the zip files',
  }
  return { template, routesFile }
}

/**
 * The name of the zip file for the Lambda layer that holds the routes. The name changes whenever the routes do, so that
 * CloudFormation updates the layer.
 */
export function archiveOf({ name }: RoutesFile): string {
  return name.replace(/json$/, 'zip')
}

/** Deletes the matching properties from an object, and returns them as entries. */
function take<Member>(members: Record<string, Member>, isTaken: (key: string) => boolean): [string, Member][] {
  const taken = Object.entries(members).filter(([key]) => isTaken(key))
  for (const [key] of taken) delete members[key]
  return taken
}

/** Adds an output under a new key, and updates its export name, which ends with the key. */
function addOutput({ Outputs }: Template, formerKey: string, key: string, output: Output): void {
  Outputs[key] = JSON.parse(JSON.stringify(output).replace(`"-${formerKey}"`, `"-${key}"`))
}

/**
 * Fills in the details of a CloudFormation resource that was copied from the prebuilt template for one consumer. The
 * SSM parameter gets the consumer's name, handlers and event types. The Lambda function gets a `DependsOn` on the relay
 * and the sweeper (`senders`). Other resources are unchanged.
 */
function declare(resource: Resource, { outline, timeLimit }: TemplateConsumer, senders: readonly string[]): Resource {
  const { Type, Properties, DependsOn = [] } = resource
  // Deploy the consumer after the relay and sweeper, so that routes exist for the events that its handlers write.
  if (Type === 'AWS::Lambda::Function') return { ...resource, DependsOn: [...DependsOn, ...senders] }
  if (Type !== 'AWS::SSM::Parameter') return resource

  const content = {
    ...parseJoined<object>(Properties['Value']),
    name: outline.name,
    handlers: handlerNames(outline),
    timeLimit,
    takes: declaredTypes(outline),
    takesHash: declaredHash(outline),
    decodeFirst: declaredDecodeFirst(outline),
    emits: declaredEmits(outline),
  }
  return { ...resource, Properties: { ...Properties, Value: parameterValue('consumer', content) } }
}

function parameterValue(kind: 'outbox' | 'consumer', content: object): unknown {
  const value = joinText(JSON.stringify(content))
  const tooLarge = describeLargeParameter(kind, value)
  if (tooLarge !== undefined) throw usageError(tooLarge)
  return value
}

/** Updates a shared outbox resource to refer to all `consumers`, instead of the prebuilt template's single consumer. */
function extend(template: Template, id: string, consumers: Consumers, ownRoutes: readonly RouteSetting[]): void {
  const { Type, Properties } = template.Resources[id] as Resource
  switch (Type) {
    case 'AWS::IAM::Policy':
      Properties['PolicyDocument'] = repeatInPolicy(Properties['PolicyDocument'] as PolicyDocument, consumers)
      return
    case 'AWS::IAM::ManagedPolicy':
      extendManagedPolicy(template, id, consumers)
      return
    case 'AWS::SSM::Parameter': {
      const content = parseJoined<{ queues: string[] }>(Properties['Value'])
      const ownQueues = new Set(ownRoutes.flatMap(({ to }) => to).flatMap(({ queueUrl }) => queueUrl ?? []))
      const queues = [...repeatPerConsumer(content.queues, consumers), ...ownQueues]
      Properties['Value'] = parameterValue('outbox', { ...content, queues })
      return
    }
    case 'AWS::CloudWatch::Dashboard': {
      const body = parseJoined<{ widgets: Widget[] }>(Properties['DashboardBody'])
      Properties['DashboardBody'] = joinText(
        JSON.stringify({ ...body, widgets: repeatWidgets(body.widgets, consumers) }),
      )
      return
    }
    default:
      throw new Error(`${id} refers to the consumer, but a ${Type} cannot be repeated`)
  }
}

/**
 * Extends a managed policy to all consumers, splitting it if it gets too large. Additional policies get numbered ids
 * and outputs, such as `OperatorPolicy2`.
 */
function extendManagedPolicy(template: Template, id: string, consumers: Consumers): void {
  const resource = template.Resources[id] as Resource
  const key = id.replace(/[0-9A-F]{8}$/, '')
  const documents = splitPolicy(resource.Properties['PolicyDocument'] as PolicyDocument, consumers)
  for (const [n, PolicyDocument] of documents.entries()) {
    const Ref = n === 0 ? id : `${key}${n + 1}Part`
    template.Resources[Ref] = { ...resource, Properties: { ...resource.Properties, PolicyDocument } }
    if (n > 0) addOutput(template, key, `${key}${n + 1}`, { ...template.Outputs[key], Value: { Ref } } as Output)
  }
}

type Widget = { readonly x: number; readonly y: number; readonly height: number }

/** Copies the dashboard widgets for each consumer, and stacks the copies vertically in the same columns. */
function repeatWidgets(widgets: readonly Widget[], consumers: Consumers): Widget[] {
  const own = widgets.filter(isAboutConsumer)
  const heightAt = (column: number): number => own.reduce((sum, { x, height }) => sum + (x === column ? height : 0), 0)
  const copies = consumers.flatMap((consumer, n) =>
    own.map((widget) => ({ ...copyForConsumer(consumer, widget), y: widget.y + n * heightAt(widget.x) })),
  )
  return [...widgets.filter((widget) => !own.includes(widget)), ...copies]
}

/**
 * Passes the routes to the relay and sweeper: in an environment variable if they fit, and otherwise in a Lambda layer.
 */
function setRoutes(
  { Resources }: Template,
  senders: readonly Resource[],
  consumers: Consumers,
  ownRoutes: readonly RouteSetting[],
): RoutesFile | undefined {
  const environments = senders.map(({ Properties }) => (Properties['Environment'] as Variables).Variables)
  const [{ to } = { to: [] }] = parseJoined<RouteSetting[]>(environments[0]?.[VARIABLES.routes])
  const routesWith = (queueUrl: (url: string) => string) => [
    ...consumers.flatMap((consumer) => {
      const queue = copyForConsumer(consumer, to[0])
      return deriveRoutes(consumer.outline, {
        ...queue,
        name: consumer.id,
        queueUrl: queueUrl(queue?.['queueUrl'] ?? ''),
      })
    }),
    ...ownRoutes,
  ]

  const bytes = (): number => Math.max(...environments.map(environmentBytes))
  const set = (text: string): void => {
    for (const variables of environments) variables[VARIABLES.routes] = joinText(text)
  }

  set(JSON.stringify(routesWith((url) => url)))
  if (bytes() <= MAX_ENVIRONMENT_BYTES) return undefined

  // The routes are too large for the environment variable, so move them to a file in a Lambda layer. Only the queue
  // names and the parameters stay in the variable, because they are only known at deployment.
  const file = splitRoutes(routesWith(byName), PLACEHOLDER)
  set(file.variable)
  if (bytes() > MAX_ENVIRONMENT_BYTES)
    throw usageError(
      `The addresses of your destinations need about ${bytes()} bytes of environment variables, but Lambda allows ${MAX_ENVIRONMENT_BYTES}. Send the events to one topic or event bus and filter them there, or create a second outbox.`,
    )

  const S3Key = { 'Fn::Join': ['/', [{ Ref: 'CodeFolder' }, archiveOf(file)]] }
  const Content = { S3Bucket: { Ref: 'CodeBucket' }, S3Key }
  Resources[LAYER] = {
    Type: 'AWS::Lambda::LayerVersion',
    Properties: { Description: 'The routes of an outbox', Content },
  }
  for (const { Properties } of senders) Properties['Layers'] = [{ Ref: LAYER }]
  return file
}

/** Rewrites a queue URL reference in terms of the queue's name, which takes less space in the environment variable. */
function byName(url: string): string {
  const [region, suffix, account] = ['Region', 'URLSuffix', 'AccountId'].map((name) =>
    placeholder({ Ref: `AWS::${name}` }),
  )
  const name = placeholder({ 'Fn::GetAtt': [/'Ref':'(\w+)'/.exec(url)?.[1], 'QueueName'] })
  return `https://sqs.${region}.${suffix}/${account}/${name}`
}
