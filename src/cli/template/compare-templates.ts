import { isDeepStrictEqual } from 'node:util'
import { readUserFile } from '../../console/loader/user-file.ts'
import type { RouteFilter } from '../../deployment/declaration.ts'
import { VARIABLES } from '../../deployment/settings.ts'
import { EDITED_BY, SECURITY_SETTINGS, type Template } from './cloudformation.ts'
import { findLostRoutes } from './compare-routes.ts'
import { destinationsIn } from './own-destinations.ts'

type Resources = Template['Resources']

const STORE = /^AWS::(SQS::Queue|DynamoDB::\w*Table)$/
const WITHOUT_VERIFIER =
  'The new template lacks the verifier and its alarms. To keep them, add --verify, and remove --no-verify.'
const WITH_FUNCTIONS =
  'The new template deploys a function for each consumer, and lacks the outputs for your own. To keep them, add --own-functions.'
const WITHOUT_FUNCTIONS =
  'The new template deletes the functions of your consumers. Their events wait in the queues until you have deployed your own.'
/** The previous file may be a mistake that was never deployed, and that this run corrects. */
const IF_DEPLOYED = 'If the previous template is the deployed one'
const KEEP_CHANGES =
  'If you still need that, add it with --edit or --routes. See "Customize the template" in docs/guides/without-cdk.md.'

type Comparison = {
  /** Lost or replaced tables and queues, and lost destinations, routes, security settings and edits. */
  readonly losses: readonly string[]
  /** Changes that lose no event. */
  readonly warnings: readonly string[]
}

/**
 * Compares `template` with the previous template at `path`, and describes what deploying it would remove. The file's
 * formatting does not matter.
 */
export function compareWithPrevious(path: string, template: Template, routes: readonly RouteFilter[]): Comparison {
  const { previous, fault } = readTemplate(path)
  if (!previous?.Resources)
    return {
      losses: [],
      warnings: [
        `The previous ${path} could not be read as a JSON template, so it was not compared with the new one. ${fault ? `${fault} ` : ''}Before you deploy, check in a change set that no queue or table is removed.`,
      ],
    }

  const before = previous.Resources
  const after = template.Resources
  const formerDestinations = destinationsIn(previous)
  const destinations = destinationsIn(template)
  const hasConsumers = Object.keys(after).some((id) => /Ledger[0-9A-F]{8}$/.test(id))

  const loses = (json: string): boolean =>
    JSON.stringify(before).includes(json) && !JSON.stringify(after).includes(json)
  const settings = SECURITY_SETTINGS.filter((name) => loses(`"${name}":`))
  const inFile = [...formerDestinations.values(), ...destinations.values()]
  const changes = [...findLostRoutes(before, routes, inFile), ...settings.map((name) => `your ${name}`)]
  const edit = template.Metadata?.[EDITED_BY] ? undefined : previous.Metadata?.[EDITED_BY]

  const losses = [
    ...(edit ? [`The new template lacks the changes of ${edit}. To keep them, add --edit with that file.`] : []),
    ...describeLostStores(before, after),
    ...describeReplacedStores(before, after),
    ...describeLostDestinations(formerDestinations, destinations),
    ...(changes.length > 0 ? [`The new template lacks ${changes.join(', ')}. ${KEEP_CHANGES}`] : []),
  ]
  const warnings = [
    ...(loses('"verifier.zip"') ? [WITHOUT_VERIFIER] : []),
    ...(hasConsumers && loses(`"${VARIABLES.deadLetterQueueUrl}"`) ? [WITHOUT_FUNCTIONS] : []),
    ...(hasConsumers && loses('\\"ownFunction\\"') ? [WITH_FUNCTIONS] : []),
  ]
  return { losses, warnings }
}

function readTemplate(path: string): { readonly previous?: Partial<Template> | null; readonly fault?: string } {
  try {
    const { text, fault } = readUserFile(path, ['utf-16'])
    return fault === undefined ? { previous: JSON.parse(text) } : { fault }
  } catch {
    return {}
  }
}

/** Compares the parameters, because routes that are in a layer cannot be read from a template. */
function describeLostDestinations(
  before: ReadonlyMap<string, string>,
  after: ReadonlyMap<string, string>,
): readonly string[] {
  const lost = [...before].filter(([parameter, name]) => after.get(parameter) !== name)
  if (lost.length === 0) return []

  const names = lost.map(([parameter, name]) => `the destination ${name} (${parameter})`)
  const advice =
    after.size === 0
      ? 'Did you leave out --routes?'
      : 'If you have renamed a deployed destination, restore its name: under a new one, it can get pending events twice.'
  return [`The new template lacks ${names.join(', ')}. ${IF_DEPLOYED}, this one stops sending events there. ${advice}`]
}

/** Names the queues and tables that keep their logical id, but would no longer have the current data. */
function describeReplacedStores(before: Resources, after: Resources): readonly string[] {
  return Object.entries(after).flatMap(([id, { Type, Properties }]) => {
    if (!STORE.test(Type) || !before[id]) return []

    const isUsedIn = (resources: Resources): boolean => JSON.stringify(resources).includes(`{"Ref":"${id}"}`)
    if (Type.endsWith('GlobalTable') && !isUsedIn(before) && isUsedIn(after))
      return [
        `The new template uses ${id} again. If you have restored that table, keep the call of restore in your edit.`,
      ]

    return ['TableName', 'QueueName', 'FifoQueue']
      .filter((name) => !isDeepStrictEqual(before[id]?.Properties?.[name], Properties?.[name]))
      .map((name) => `The ${name} of ${id} has changed. ${IF_DEPLOYED}, CloudFormation replaces it with an empty one.`)
  })
}

/**
 * Names the queues and tables whose logical id is in the previous template but not in the new one. A mere rename of
 * the id is a loss too, because CloudFormation then creates a new, empty resource.
 */
function describeLostStores(before: Resources, after: Resources): readonly string[] {
  const isStore = (id: string): boolean => STORE.test(before[id]?.Type ?? '')
  const lost = Object.keys(before).filter((id) => isStore(id) && !Object.hasOwn(after, id))
  if (lost.length === 0) return []

  const wasBuilt = lost.some((id) => id.startsWith('OutboxConsumerQueue'))
  const advice = wasBuilt
    ? 'In that case, run this again with --keep and the name of their consumer.'
    : 'Did you leave out a file, or change the name of a deployed consumer?'
  return [
    `The new template lacks ${lost.join(', ')}. ${IF_DEPLOYED}, nothing reads them once you deploy this one. ${advice}`,
  ]
}
