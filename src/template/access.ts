/* The edits that also extend IAM policies. */

import { isDeepStrictEqual } from 'node:util'
import { checkOptions } from '../base/options.ts'
import { KEY_ACTIONS, NETWORK_ACTIONS } from '../deployment/deployed-settings.ts'
import type { Template } from './cloudformation.ts'
import {
  generatedFunctions,
  isReference,
  mayBeArn,
  propertiesOfAll,
  propertiesOfOne,
  tablesOf,
  warn,
} from './resources.ts'

const KEY_ARN = /^arn:[\w-]+:kms:[\w-]+:\d{12}:key\/[\w-]+$/

type Statement = { Resource: unknown }

/**
 * Encrypts the tables, queues and logs with a customer managed KMS key, whose own policy must allow CloudWatch Logs.
 * `keyArn` is an ARN, or a reference such as `{ Ref: 'KeyArn' }`.
 *
 * @example
 * import { encryptionKey, type Template } from 'dynamodb-outbox/template'
 *
 * export default function (template: Template): void {
 *   template.Parameters['KeyArn'] = { Type: 'String' }
 *   encryptionKey(template, { Ref: 'KeyArn' })
 * }
 */
export function encryptionKey(template: Template, keyArn: string | object): void {
  if (!mayBeArn(keyArn, KEY_ARN))
    throw new Error('encryptionKey needs the ARN of a key. IAM accepts neither an alias nor a key id')

  for (const logs of propertiesOfAll(template, 'AWS::Logs::LogGroup')) logs['KmsKeyId'] = keyArn
  for (const queue of propertiesOfAll(template, 'AWS::SQS::Queue')) {
    delete queue['SqsManagedSseEnabled']
    queue['KmsMasterKeyId'] = keyArn
  }
  for (const table of tablesOf(template)) {
    table['SSESpecification'] = { SSEEnabled: true, SSEType: 'KMS' }
    Object(table['Replicas'])[0].SSESpecification = { KMSMasterKeyId: keyArn }
  }

  for (const [id, { Type, Properties }] of Object.entries(template.Resources)) {
    // Operators get the key with their first policy. The further ones have no room for it.
    if (!/^AWS::IAM::((Managed|Role)?Policy|Role)$/.test(Type) || /^OperatorPolicy\d+Part$/.test(id)) continue
    for (const policy of [Properties['Policies'] ?? Properties].flat())
      if (/"(dynamodb|sqs):/.test(JSON.stringify(policy))) allow(id, policy, KEY_ACTIONS, keyArn)
  }
}

/**
 * Runs the generated functions in a VPC. The subnets must reach DynamoDB, SQS and each destination, and SSM unless
 * you pass `--no-verify`. Each setting is a list of ids, or a reference to a list.
 *
 * @example
 * import { type Template, vpc } from 'dynamodb-outbox/template'
 *
 * export default function (template: Template): void {
 *   vpc(template, { subnetIds: ['subnet-0123abcd'], securityGroupIds: ['sg-0123abcd'] })
 * }
 */
export function vpc(
  template: Template,
  network: { readonly subnetIds: object; readonly securityGroupIds: object },
): void {
  const lists = { SubnetIds: network?.subnetIds, SecurityGroupIds: network?.securityGroupIds }
  if (!Object.values(lists).every((ids) => isReference(ids) || (Array.isArray(ids) && ids[0])))
    throw new Error('vpc needs { subnetIds, securityGroupIds }, each with a list of ids')
  checkOptions('vpc', network, { subnetIds: true, securityGroupIds: true })

  for (const { id, fn, policyId } of generatedFunctions(template)) {
    fn.Properties['VpcConfig'] = structuredClone(lists)
    if (policyId === undefined) {
      warn(`${id} has lost its generated policy. Allow its role ${NETWORK_ACTIONS.join(', ')}.`)
      continue
    }
    allow(policyId, propertiesOfOne(template, policyId), NETWORK_ACTIONS, '*')
    // Lambda checks these permissions when the function joins the VPC.
    fn.DependsOn = [...new Set([fn.DependsOn ?? [], policyId].flat())]
  }
}

/** A second call with the same actions extends the statement of the first, because IAM limits a policy's size. */
function allow(id: string, policy: unknown, actions: readonly string[], Resource: unknown): void {
  const statements: Statement[] | undefined = Object(policy).PolicyDocument?.Statement
  if (!Array.isArray(statements)) {
    warn(`A policy of ${id} has no plain list of statements. If it needs them, allow ${actions.join(', ')}.`)
    return
  }

  const statement = { Action: [...actions], Effect: 'Allow', Resource }
  const earlier = statements.find((one) => isDeepStrictEqual({ ...one, Resource }, statement))
  if (earlier === undefined) statements.push(statement)
  else earlier.Resource = [...new Set([earlier.Resource, Resource].flat())]
}
