import { deriveRoutes } from '../../deployment/declaration.ts'
import { environmentBytes, MAX_ENVIRONMENT_BYTES } from '../../deployment/deployed-sizes.ts'
import { type RoutesFile, splitRoutes } from '../../deployment/routes-file.ts'
import { type RouteSetting, VARIABLES } from '../../deployment/settings.ts'
import type { Resource, Template } from '../../template/cloudformation.ts'
import { usageError } from '../io.ts'
import { copyForConsumer, type TemplateConsumer } from './consumer-part.ts'
import { joinText, PLACEHOLDER, parseJoined, placeholder } from './joined-json.ts'

/*
 * How do the routes reach the *senders*, which are the relay's and the sweeper's functions in the template?
 *
 *   1. In an environment variable, if they fit.
 *   2. Otherwise in a file in a Lambda layer. The variable then keeps only the values that are unknown until the
 *      deployment: the names of the consumers' queues, and the addresses of the user's destinations.
 *   3. If even those do not fit, the command fails.
 *
 * While the routes are edited here, such a value is a *placeholder*: its CloudFormation expression as text, such as
 * `{'Ref':'Queue1A2B'}`, between two marker characters. `parseJoined` creates placeholders, and `joinText` turns them
 * back into expressions.
 */

type Variables = Record<string, unknown>

const LAYER = 'OutboxRelayRoutesLayer'

/**
 * Replaces the prebuilt template's route with those to `consumers`, followed by `userRoutes`. Changes `template` and its
 * `senders` in place. Returns the file for the layer, if one is needed.
 */
export function setRoutes(
  template: Template,
  senders: readonly Resource[],
  consumers: readonly TemplateConsumer[],
  userRoutes: readonly RouteSetting[],
): RoutesFile | undefined {
  const environments = senders.map(
    ({ Properties }) => (Properties['Environment'] as { Variables: Variables }).Variables,
  )
  const [sampleRoute] = parseJoined<RouteSetting[]>(environments[0]?.[VARIABLES.routes])
  const routesWith = (writeUrl: (url: string) => string) => [
    ...consumers.flatMap((consumer) => {
      const queue = copyForConsumer(consumer, sampleRoute?.to[0])
      const queueUrl = writeUrl(queue?.['queueUrl'] ?? '')
      return deriveRoutes(consumer.outline, { ...queue, name: consumer.id, queueUrl })
    }),
    ...userRoutes,
  ]

  setVariable(environments, JSON.stringify(routesWith((url) => url)))
  if (largestBytes(environments) <= MAX_ENVIRONMENT_BYTES) return undefined

  const file = splitRoutes(routesWith(urlFromQueueName), PLACEHOLDER)
  setVariable(environments, file.variable)
  const bytes = largestBytes(environments)
  if (bytes > MAX_ENVIRONMENT_BYTES)
    throw usageError(
      `The addresses of your destinations need about ${bytes} bytes of environment variables, but Lambda allows ${MAX_ENVIRONMENT_BYTES}. Send the events to one topic or event bus and filter them there, or create a second outbox.`,
    )

  addLayer(template, senders, file)
  return file
}

function setVariable(environments: readonly Variables[], text: string): void {
  for (const variables of environments) variables[VARIABLES.routes] = joinText(text)
}

function largestBytes(environments: readonly Variables[]): number {
  return Math.max(...environments.map(environmentBytes))
}

/**
 * Spells out a queue's URL, given the placeholder of its `Ref`. The variable then needs only the name of each queue,
 * because all URLs share their other parts.
 */
function urlFromQueueName(urlPlaceholder: string): string {
  const logicalId = /'Ref':'(\w+)'/.exec(urlPlaceholder)?.[1]
  const name = placeholder({ 'Fn::GetAtt': [logicalId, 'QueueName'] })
  const region = placeholder({ Ref: 'AWS::Region' })
  const suffix = placeholder({ Ref: 'AWS::URLSuffix' })
  const account = placeholder({ Ref: 'AWS::AccountId' })
  return `https://sqs.${region}.${suffix}/${account}/${name}`
}

function addLayer({ Resources }: Template, senders: readonly Resource[], file: RoutesFile): void {
  const S3Key = { 'Fn::Join': ['/', [{ Ref: 'CodeFolder' }, archiveOf(file)]] }
  const Content = { S3Bucket: { Ref: 'CodeBucket' }, S3Key }
  Resources[LAYER] = {
    Type: 'AWS::Lambda::LayerVersion',
    Properties: { Description: 'The routes of an outbox', Content },
  }
  for (const { Properties } of senders) Properties['Layers'] = [{ Ref: LAYER }]
}

/**
 * The name of the zip file for the Lambda layer that holds the routes. The name changes whenever the routes do, so that
 * CloudFormation updates the layer.
 */
export function archiveOf({ name }: RoutesFile): string {
  return name.replace(/json$/, 'zip')
}
