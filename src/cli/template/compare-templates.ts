import { readTextFile } from '../../base/text-file.ts'
import type { Selection } from '../../deployment/declaration.ts'
import { VARIABLES } from '../../deployment/settings.ts'
import { findLostRoutes } from './compare-routes.ts'
import type { Template } from './repeat-consumer.ts'

type Resources = Template['Resources']

const WITHOUT_VERIFIER = 'The new template lacks the verifier and its alarms. To keep them, add --verify.'
const WITH_FUNCTIONS =
  'The new template deploys a function for each consumer, and lacks the outputs for your own. To keep them, add --own-functions.'
const WITHOUT_FUNCTIONS =
  'The new template deletes the functions of your consumers. Their events wait in the queues until you have deployed your own.'

/** Security settings that this command never writes. */
const ADDED_BY_HAND = ['PermissionsBoundary', 'VpcConfig', 'KmsKeyArn', 'KmsKeyId', 'KmsMasterKeyId', 'KMSMasterKeyId']
const KEEP_CHANGES =
  'If you still need that, add it again before you deploy, or see "Customize the template" in docs/guides/without-cdk.md.'

/**
 * Compares `template` with the previous template at `path`, and warns about what deploying it would remove. The file's
 * formatting does not matter.
 */
export function describeLosses(path: string, template: Template, routes: readonly Selection[]): readonly string[] {
  const before = readResources(path)
  if (before === undefined)
    return [
      `The previous ${path} could not be read as a JSON template, so it was not compared with the new one. Before you deploy, check in a change set that no queue or table is removed.`,
    ]
  const after = template.Resources
  const loses = (json: string): boolean =>
    JSON.stringify(before).includes(json) && !JSON.stringify(after).includes(json)
  const settings = ADDED_BY_HAND.filter((name) => loses(`"${name}":`))
  const changes = [...findLostRoutes(before, routes), ...settings.map((name) => `your ${name}`)]
  return [
    ...describeLostStores(before, after),
    ...(changes.length > 0 ? [`The new template lacks ${changes.join(', ')}. ${KEEP_CHANGES}`] : []),
    ...(loses('"verifier.zip"') ? [WITHOUT_VERIFIER] : []),
    ...(loses(`"${VARIABLES.deadLetterQueueUrl}"`) ? [WITHOUT_FUNCTIONS] : []),
    ...(loses('\\"ownFunction\\"') ? [WITH_FUNCTIONS] : []),
  ]
}

function readResources(path: string): Resources | undefined {
  try {
    return JSON.parse(readTextFile(path).text).Resources ?? undefined
  } catch {
    return undefined
  }
}

/**
 * Warns about queues and tables whose logical id is in the previous template but not in the new one. A mere rename of
 * the id is a loss too, because CloudFormation then creates a new, empty resource.
 */
function describeLostStores(before: Resources, after: Resources): readonly string[] {
  const isStore = (id: string): boolean => /^AWS::(SQS::Queue|DynamoDB::\w*Table)$/.test(before[id]?.Type ?? '')
  const lost = Object.keys(before).filter((id) => isStore(id) && !Object.hasOwn(after, id))
  if (lost.length === 0) return []
  const wasBuilt = lost.some((id) => id.startsWith('OutboxConsumerQueue'))
  const advice = wasBuilt
    ? 'To keep these resources, run this again with --keep and the name of their consumer.'
    : 'Did you leave out a file?'
  return [`The new template lacks ${lost.join(', ')}. If you deploy it, nothing reads them any more. ${advice}`]
}
