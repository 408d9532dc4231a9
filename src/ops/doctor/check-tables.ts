import { shellQuote } from '../../base/words.ts'
import {
  createTableInput,
  INDEX_WITHOUT_ID,
  indexInput,
  isRightIndex,
  LEDGER_TABLE,
  OUTBOX_TABLE,
  type TableDefinition,
  wantedKeys,
} from '../../table/definition.ts'
import { type Finding, missingFinding, shellFix, type TableFacts } from './deployment.ts'

type TitledTable = { readonly name: string; readonly title: string; readonly facts: TableFacts | undefined }

export function checkOutboxTable(name: string, facts: TableFacts | undefined): readonly Finding[] {
  const table = { name, title: `outbox table ${name}`, facts }
  if (facts === undefined) return [missingTable(table, 'No event can be saved.', 'TransactionalOutbox.table')]

  return [
    ...checkShape(table, facts, OUTBOX_TABLE, 'table'),
    ...checkStream(table, facts),
    ...checkIndex(table, facts, OUTBOX_TABLE, {
      severity: 'error',
      effect: 'The sweeper finds no events. Those that the relay misses are not delivered.',
      property: 'TransactionalOutbox adds it. To a `table` of your own, add OUTBOX_TABLE.index',
      ...shellFix(
        addIndexCommand(name),
        'if a stack owns the table but does not declare the index, add it there. Otherwise run this, with `ProvisionedThroughput` in `Create` if the table is provisioned',
      ),
    }),
    ...(facts.hasReplicas && facts.streamView === 'NEW_IMAGE' ? [noOldImages(table)] : []),
    ...(facts.stronglyConsistentReplicas ? [strongReplicas(table)] : []),
  ]
}

export function checkLedgerTable(name: string, facts: TableFacts | undefined): readonly Finding[] {
  const table = { name, title: `ledger table ${name}`, facts }
  if (facts === undefined) return [missingTable(table, 'The consumer handles no event.', 'OutboxConsumer.ledgerTable')]

  const hasTimeToLive = facts.timeToLive === LEDGER_TABLE.timeToLiveAttribute
  const first = hasTimeToLive ? '' : ', first resolve the finding about its time to live'
  return [
    ...checkShape(table, facts, LEDGER_TABLE, 'ledgerTable'),
    // `doctor --fix` does not create a missing GSI. If a CloudFormation stack owns the table, its next deployment would
    // try to create the same GSI, and fail.
    ...checkIndex(table, facts, LEDGER_TABLE, {
      severity: 'warning',
      advice: true,
      effect: 'Events are handled, but the commands cannot list retries and stored dead letters from the index.',
      property: 'OutboxConsumer adds it. To a `ledgerTable` of your own, add LEDGER_TABLE.index',
      ...shellFix(
        `dynamodb-outbox install --no-outbox-table --ledger-table ${name} --yes`,
        `deploy the stack with this version. If no stack owns the table${first}`,
      ),
    }),
  ]
}

function missingTable({ title }: TitledTable, effect: string, property: string): Finding {
  const command =
    'check its name and Region. If it was deleted, a deployment does not bring it back: see docs/operate/restore.md'
  return { ...missingFinding(title, effect, property), command }
}

/** Whether a table exists and has the keys of its definition. Otherwise, its rows cannot be read. */
export function hasRightKeys(facts: TableFacts | undefined, definition: TableDefinition): boolean {
  return facts?.keys.join() === wantedKeys(definition).join()
}

function checkShape(
  { title, name }: TitledTable,
  facts: TableFacts,
  definition: TableDefinition,
  prop: 'table' | 'ledgerTable',
): readonly Finding[] {
  const { timeToLiveAttribute } = definition
  const keys = wantedKeys(definition)
  const findings: Finding[] = []

  if (!hasRightKeys(facts, definition))
    findings.push({
      severity: 'error',
      resource: title,
      wrong: `has the keys ${facts.keys.join(', ')} instead of ${keys.join(', ')}`,
      effect: 'Every read and write fails.',
      property: `leave out \`${prop}\`, and the construct creates an empty table. The items of this one stay behind`,
      command:
        'the keys of a table cannot be changed. Create a table with another name, in your stack or with the command `install`, and deploy your functions with that name',
    })

  // `doctor --fix` never turns on TTL, because it cannot tell whether items of the app have that attribute too.
  if (facts.timeToLive !== timeToLiveAttribute)
    findings.push({
      severity: 'warning',
      resource: title,
      wrong: `has ${facts.timeToLive === undefined ? 'no time to live' : `its time to live on \`${facts.timeToLive}\``}`,
      effect: `Old rows are never deleted, so you pay for more and more storage. It must be on \`${timeToLiveAttribute}\`. ${describeTimeToLiveRisk(facts.timeToLive, timeToLiveAttribute)}`,
      property: 'timeToLiveAttribute of the table',
      ...shellFix(
        `aws dynamodb update-time-to-live --table-name ${name} --time-to-live-specification Enabled=true,AttributeName=${timeToLiveAttribute}`,
        facts.timeToLive === undefined
          ? `if no item of your app has its own \`${timeToLiveAttribute}\``
          : `first turn off the time to live on \`${facts.timeToLive}\`, and wait an hour. Then`,
      ),
    })

  return findings
}

function describeTimeToLiveRisk(current: string | undefined, wanted: string): string {
  const stops = current === undefined ? '' : `, and no longer expires any by \`${current}\``
  return `If the table also has items of your app, check them before you fix this: DynamoDB then deletes those whose \`${wanted}\` has passed${stops}.`
}

function checkStream({ title, name }: TitledTable, facts: TableFacts): readonly Finding[] {
  const { streamArn, streamView } = facts
  const images = ['NEW_IMAGE', 'NEW_AND_OLD_IMAGES']
  if (streamArn !== undefined && images.includes(streamView ?? '')) return []

  // Other readers of the stream may need its old images.
  const view = streamArn !== undefined && streamView === 'OLD_IMAGE' ? 'NEW_AND_OLD_IMAGES' : 'NEW_IMAGE'
  return [
    {
      severity: 'error',
      resource: title,
      wrong: streamArn === undefined ? 'has no stream' : `has a stream without new images (${streamView})`,
      effect: 'The relay gets no events. The sweeper delivers them, up to 3 minutes late.',
      property: `dynamoStream: StreamViewType.${view} of the table`,
      // The user must also redeploy the stack, to recreate the relay's event source mapping. The new stream has a new
      // ARN, and an existing mapping cannot change its source.
      ...shellFix(
        `aws dynamodb update-table --table-name ${name} --stream-specification StreamEnabled=true,StreamViewType=${view}`,
        `${describeTurningOff(facts)}run this, then deploy the stack again, which connects the relay to the new stream`,
      ),
    },
  ]
}

/** DynamoDB refuses to change the view type of an enabled stream. */
function describeTurningOff({ streamArn, hasReplicas }: TableFacts): string {
  if (streamArn === undefined) return ''
  const replicas = hasReplicas
    ? 'a table with replicas cannot turn off its stream, so move to a new table. If it no longer has any, '
    : ''
  return `${replicas}first turn off the stream. Its other readers then get no new records until you connect them to the new stream, and they miss the changes made while it is off. When the table is active again, `
}

function checkIndex(
  { title: resource }: TitledTable,
  { indexes }: TableFacts,
  { index }: TableDefinition,
  without: Omit<Finding, 'resource' | 'wrong'>,
): readonly Finding[] {
  if (index === undefined) return []

  const found = indexes.find((one) => one.name === index.name && one.status !== 'DELETING')
  const needs = `it needs the keys ${wantedKeys(index).join(', ')} and the attributes ${index.include.join(', ')}`
  if (found === undefined) return [{ ...without, resource, wrong: `has no index \`${index.name}\`: ${needs}` }]
  if (!isRightIndex(found, index)) {
    const command = `make sure that no code of yours reads this index, and delete it. Then: ${without.command}`
    return [{ ...without, resource, wrong: `has a wrong index \`${index.name}\`: ${needs}`, command }]
  }

  if (found.status !== 'CREATING') return []
  const { shell: _, ...waiting } = without
  return [
    {
      ...waiting,
      resource,
      wrong: `is still building its index \`${index.name}\``,
      property: 'nothing to change',
      command: 'wait until it is ready',
    },
  ]
}

function addIndexCommand(table: string): string {
  const { index } = OUTBOX_TABLE
  const attributes = shellQuote(JSON.stringify(createTableInput(table, OUTBOX_TABLE).AttributeDefinitions))
  const updates = shellQuote(JSON.stringify([{ Create: index && indexInput(index) }]))
  return `aws dynamodb update-table --table-name ${table} --attribute-definitions ${attributes} --global-secondary-index-updates ${updates}`
}

function noOldImages({ title }: TitledTable): Finding {
  return {
    severity: 'error',
    resource: title,
    wrong: 'has replicas, but a stream without old images',
    effect: 'If two Regions write to one group at once, an event can be lost.',
    property: 'dynamoStream: StreamViewType.NEW_AND_OLD_IMAGES of the table',
    command: 'a stream cannot be changed in place. Until the table has a new one, write each group in one Region only',
  }
}

function strongReplicas({ title }: TitledTable): Finding {
  return {
    severity: 'error',
    resource: title,
    wrong: 'has replicas with strong consistency across Regions',
    effect: 'DynamoDB has no transactions on such a table, so no event can be saved.',
    property: 'multiRegionConsistency: MultiRegionConsistency.EVENTUAL of the table',
    command: 'this cannot be changed in place: move to a new table',
  }
}

/**
 * Returns upgrade advice if the outbox's GSI does not project `id`. Such an index still works, but `cdk deploy` needs a
 * context flag so that it does not try to change the projection.
 */
export function upgradeAdvice(outboxTable: TableFacts | undefined): string | undefined {
  const includes = outboxTable?.indexes.find(({ name }) => name === OUTBOX_TABLE.index?.name)?.includes
  if (includes === undefined || includes.includes('id') || includes.includes('*')) return undefined
  return `The index of the outbox table has no \`id\`. It works, but \`cdk deploy\` needs "${INDEX_WITHOUT_ID}": true in the context of cdk.json. See docs/operate/upgrading.md.`
}
