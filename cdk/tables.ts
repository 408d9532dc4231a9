import { Annotations, CfnDeletionPolicy, type CfnResource, type IResolvable, Lazy, RemovalPolicy } from 'aws-cdk-lib'
import {
  AttributeType,
  Billing,
  type ITable,
  ProjectionType,
  StreamViewType,
  TableEncryptionV2,
  type TablePropsV2,
  TableV2,
} from 'aws-cdk-lib/aws-dynamodb'
import type { IKey } from 'aws-cdk-lib/aws-kms'
import type { Construct } from 'constructs'
import { omitUndefined } from '../src/base/members.ts'
import { INDEX_WITHOUT_ID, OUTBOX_TABLE, type TableDefinition } from '../src/table/definition.ts'

type TableSettings = {
  readonly removalPolicy: RemovalPolicy
  readonly deletionProtection: boolean | undefined
  readonly encryptionKey: IKey | undefined
  readonly tableName: string | undefined
}

/**
 * Creates an on-demand table with encryption and 35 days of point-in-time recovery. By default, it is protected against
 * deletion, unless its removal policy lets CloudFormation delete it.
 */
export function createTable(
  scope: Construct,
  id: string,
  definition: TableDefinition,
  settings: TableSettings,
): ITable {
  const { removalPolicy, deletionProtection, encryptionKey, tableName } = settings
  const table: TableV2 = new TableV2(scope, id, {
    ...shapeOf(definition),
    billing: Billing.onDemand(),
    pointInTimeRecoverySpecification: { pointInTimeRecoveryEnabled: true },
    encryption:
      encryptionKey === undefined
        ? TableEncryptionV2.dynamoOwnedKey()
        : TableEncryptionV2.customerManagedKey(encryptionKey),
    // Casting the lazy token to `boolean` is safe, because `TableV2` passes this value straight to the template.
    deletionProtection: deletionProtection ?? (protectionOf(() => table) as boolean),
    // CloudFormation does not support the SNAPSHOT policy for DynamoDB tables, so use RETAIN instead.
    removalPolicy: removalPolicy === RemovalPolicy.SNAPSHOT ? RemovalPolicy.RETAIN : removalPolicy,
    ...omitUndefined({ tableName }),
  })
  if (deletionProtection === undefined) table.node.addValidation({ validate: () => warnIfKeptUnprotected(table) })

  // The cast is safe: `TableV2` and `ITable` differ only in how they declare the optional stream ARN.
  return table as ITable
}

/**
 * Returns a token that enables deletion protection unless the removal policy allows deleting the table. It is resolved
 * at synthesis, because `RemovalPolicies` and `applyRemovalPolicy` can change the policy after construction.
 */
function protectionOf(table: () => TableV2): boolean | IResolvable {
  return Lazy.uncachedAny({ produce: () => !mayBeDeleted(table()) })
}

/**
 * Returns true if the table's deletion policy lets CloudFormation delete it. Deletion protection would block that, even
 * during the rollback of the deployment that created the table.
 */
function mayBeDeleted(table: TableV2): boolean {
  const policy = deletionPolicyOf(table)
  return policy === CfnDeletionPolicy.DELETE || policy === CfnDeletionPolicy.RETAIN_EXCEPT_ON_CREATE
}

function deletionPolicyOf(table: TableV2): unknown {
  const resource = table.node.defaultChild as CfnResource
  // A policy that was set with `addOverride` takes precedence. The CDK stores it in the private field `rawOverrides`.
  return Reflect.get(resource, 'rawOverrides')?.DeletionPolicy ?? resource.cfnOptions.deletionPolicy
}

/**
 * Warns that a table with the removal policy RETAIN_ON_UPDATE_OR_DELETE has no deletion protection by default. Users
 * may expect protection, because this policy retains data. Never returns a validation error.
 */
function warnIfKeptUnprotected(table: TableV2): string[] {
  if (deletionPolicyOf(table) === CfnDeletionPolicy.RETAIN_EXCEPT_ON_CREATE)
    Annotations.of(table).addWarningV2(
      'dynamodb-outbox:unprotected-table',
      'With RETAIN_ON_UPDATE_OR_DELETE, this table has no deletion protection, so that a failed first deployment can delete it. Once the table exists, set deletionProtection: true on its TransactionalOutbox or consumer, or use RETAIN. deletionProtection: false ends this warning.',
    )
  return []
}

/**
 * Maps RETAIN to RETAIN_ON_UPDATE_OR_DELETE, for queues and log groups. With RETAIN, a failed first deployment would
 * leave them behind, and the next deployment would find their names taken. SNAPSHOT is mapped the same way, because
 * CloudFormation does not support it for these resources.
 */
export function keepOnceCreated(policy: RemovalPolicy): RemovalPolicy {
  const keeps = policy === RemovalPolicy.RETAIN || policy === RemovalPolicy.SNAPSHOT
  return keeps ? RemovalPolicy.RETAIN_ON_UPDATE_OR_DELETE : policy
}

/**
 * Returns the outbox table's keys and GSI. The GSI normally projects the attribute `id`. An older table may have been
 * deployed without that attribute, and CloudFormation cannot change an existing GSI's projection. Such an app sets the
 * CDK context key `INDEX_WITHOUT_ID`, which leaves `id` out.
 */
export function outboxDefinition(scope: Construct): TableDefinition {
  const { index } = OUTBOX_TABLE
  if (index === undefined || String(scope.node.tryGetContext(INDEX_WITHOUT_ID)) !== 'true') return OUTBOX_TABLE
  return { ...OUTBOX_TABLE, index: { ...index, include: index.include.filter((name) => name !== 'id') } }
}

const TYPES = { S: AttributeType.STRING, N: AttributeType.NUMBER } as const

function attribute({ name, type }: { readonly name: string; readonly type: 'S' | 'N' }) {
  return { name, type: TYPES[type] }
}

function shapeOf({ partitionKey, sortKey, timeToLiveAttribute, stream, index }: TableDefinition): TablePropsV2 {
  return {
    partitionKey: attribute(partitionKey),
    sortKey: attribute(sortKey),
    timeToLiveAttribute,
    ...(stream === undefined ? {} : { dynamoStream: StreamViewType[stream] }),
    ...(index === undefined
      ? {}
      : {
          globalSecondaryIndexes: [
            {
              indexName: index.name,
              partitionKey: attribute(index.partitionKey),
              sortKey: attribute(index.sortKey),
              projectionType: ProjectionType.INCLUDE,
              nonKeyAttributes: [...index.include],
            },
          ],
        }),
  }
}
