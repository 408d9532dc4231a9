// Edits for `dynamodb-outbox template --edit`, for settings that span several resources. Copy this file, and call its
// functions from your own edit. "Customize the template" in docs/guides/without-cdk.md says what to prepare for each.

import { isDeepStrictEqual } from 'node:util'

const RELAY = 'OutboxRelay5EB66629'
const SWEEPER = 'OutboxSweeperD9EF836C'
const VERIFIER = 'OutboxVerifier8A659242'
const CONSUMER_FUNCTION = /Function40CB859D$/
const GENERATED_TABLE = /^OutboxTableF17138FA$|Ledger5EE5C903$/
const INTERNAL_MAPPINGS = ['OutboxRelayWakeUpsMappingC740C9C8', 'OutboxRelayHandOversMapping7352A393']
const TABLE = 'AWS::DynamoDB::GlobalTable'

const KEY_ACTIONS = [
  'kms:Decrypt',
  'kms:DescribeKey',
  'kms:Encrypt',
  'kms:GenerateDataKey',
  'kms:ReEncryptFrom',
  'kms:ReEncryptTo',
]
const NETWORK_ACTIONS = [
  'ec2:AssignPrivateIpAddresses',
  'ec2:CreateNetworkInterface',
  'ec2:DeleteNetworkInterface',
  'ec2:DescribeNetworkInterfaces',
  'ec2:DescribeSubnets',
  'ec2:UnassignPrivateIpAddresses',
]

/**
 * Encrypts the tables, queues and logs with a customer managed KMS key, whose own policy must allow CloudWatch Logs.
 * `keyArn` is an ARN, or a reference such as `{ Ref: 'KeyArn' }`.
 */
export function encryptionKey(template, keyArn) {
  if (!isReference(keyArn) && !/^arn:[\w-]+:kms:[\w-]+:\d{12}:key\/[\w-]+$|^\{\{resolve:/.test(keyArn))
    throw new Error('encryptionKey needs the ARN of a key. IAM accepts neither an alias nor a key id')
  for (const logs of all(template, 'AWS::Logs::LogGroup')) logs.KmsKeyId = keyArn
  for (const queue of all(template, 'AWS::SQS::Queue')) {
    delete queue.SqsManagedSseEnabled
    queue.KmsMasterKeyId = keyArn
  }
  for (const table of tablesOf(template)) {
    table.SSESpecification = { SSEEnabled: true, SSEType: 'KMS' }
    table.Replicas[0].SSESpecification = { KMSMasterKeyId: keyArn }
  }
  for (const [id, { Type, Properties }] of Object.entries(template.Resources)) {
    // Operators get the key with their first policy. The further ones have no room for it.
    if (!/^AWS::IAM::((Managed|Role)?Policy|Role)$/.test(Type) || /^OperatorPolicy\d+Part$/.test(id)) continue
    for (const policy of [Properties.Policies ?? Properties].flat()) {
      if (!/"(dynamodb|sqs):/.test(JSON.stringify(policy))) continue
      if (Array.isArray(policy.PolicyDocument?.Statement)) allow(policy, KEY_ACTIONS, keyArn)
      else
        warn(`A policy of ${id} has no plain list of statements. If it needs the key, allow ${KEY_ACTIONS.join(', ')}.`)
    }
  }
}

/**
 * Runs the generated functions in a VPC. The subnets must reach DynamoDB, SQS and each destination, and SSM unless
 * you pass `--no-verify`. Each setting is a list of ids, or a reference to a list.
 */
export function vpc(template, { subnetIds, securityGroupIds } = {}) {
  if (![subnetIds, securityGroupIds].every((ids) => isReference(ids) || (Array.isArray(ids) && ids[0])))
    throw new Error('vpc needs { subnetIds, securityGroupIds }, each with a list of ids')
  for (const { id, fn, policyId } of generatedFunctions(template)) {
    fn.Properties.VpcConfig = structuredClone({ SubnetIds: subnetIds, SecurityGroupIds: securityGroupIds })
    if (policyId === undefined) {
      warn(`${id} has lost its generated policy. Allow its role ${NETWORK_ACTIONS.join(', ')}.`)
      continue
    }
    // Lambda creates the network interfaces later, so there is no narrower resource.
    allow(template.Resources[policyId].Properties, NETWORK_ACTIONS, '*')
    // Lambda checks these permissions when the function joins the VPC.
    fn.DependsOn = [...new Set([fn.DependsOn ?? [], policyId].flat())]
  }
}

/** Reserves `total` concurrent executions for the relay, and one more for the sweeper. */
export function reservedConcurrency({ Resources }, total) {
  if (!Number.isInteger(total) || total < 10) throw new Error('reservedConcurrency needs a whole number of at least 10')
  Resources[RELAY].Properties.ReservedConcurrentExecutions = total
  Resources[SWEEPER].Properties.ReservedConcurrentExecutions = 1
  // Each internal queue may use a quarter, which leaves half for the table's stream.
  const MaximumConcurrency = Math.min(1000, Math.floor(total / 4))
  for (const id of INTERNAL_MAPPINGS)
    Object.assign(Resources[id].Properties, { BatchSize: 10, ScalingConfig: { MaximumConcurrency } })
}

/** Sets how long an event stays in the outbox table after it was relayed. The ledgers keep their records at least as long. */
export function keepRelayed({ Resources }, { days } = {}) {
  // The row of a lost event must not expire before the verifier has checked it.
  const least = VERIFIER in Resources ? 4 : 1
  const cure = least > 1 ? '. For less, run template with --no-verify' : ''
  if (!Number.isInteger(days) || days < least || days > 365)
    throw new Error(`keepRelayed needs { days }, with a whole number from ${least} to 365${cure}`)
  for (const id of [RELAY, SWEEPER])
    Resources[id].Properties.Environment.Variables.OUTBOX_KEEP_RELAYED_SECONDS = String(days * 86_400)
  if (days <= 30) return
  for (const { id, fn } of generatedFunctions({ Resources })) {
    if (!CONSUMER_FUNCTION.test(id)) continue
    const variables = fn.Properties.Environment?.Variables
    if (variables && !isReference(variables)) variables.LEDGER_KEEP_DAYS ??= String(days)
    else warn(`${id} has no plain list of variables, so set LEDGER_KEEP_DAYS yourself.`)
  }
}

/**
 * Removes the alarms, the dashboard and the metrics, and lets CloudFormation DELETE ALL DATA with the stack. Give such
 * a stage its own `--out`, so that this template never reaches production.
 */
export function throwawayStage(template) {
  for (const table of tablesOf(template))
    for (const replica of table.Replicas) if (!isReference(replica)) replica.DeletionProtectionEnabled = false
  for (const [id, resource] of Object.entries(template.Resources)) {
    if (resource.DeletionPolicy) Object.assign(resource, { DeletionPolicy: 'Delete', UpdateReplacePolicy: 'Delete' })
    if (resource.Type?.startsWith('AWS::CloudWatch::')) delete template.Resources[id]
  }
  for (const { id, fn } of generatedFunctions(template)) {
    const variables = fn.Properties.Environment?.Variables
    if (variables && !isReference(variables)) variables.POWERTOOLS_METRICS_DISABLED = 'true'
    else warn(`${id} has no plain list of variables, so set POWERTOOLS_METRICS_DISABLED yourself.`)
  }
}

/**
 * Points each reference to the table with the logical id `id` at a restored table, so call it after your other edits.
 * A ledger needs no `streamArn`. The damaged table stays in the stack, so KEEP THIS CALL FOR GOOD, or the stack returns
 * to that table.
 */
export function restore(template, id, { tableArn, streamArn } = {}) {
  const tables = Object.keys(template.Resources).filter((key) => template.Resources[key].Type === TABLE)
  if (!tables.includes(id)) throw new Error(`restore needs the logical id of a table: ${tables.join(', ')}`)
  const [, name] = /^arn:[\w-]+:dynamodb:[\w-]+:\d{12}:table\/([\w.-]+)$/.exec(tableArn) ?? []
  if (name === undefined) throw new Error('restore needs { tableArn }, with the ARN of the restored table')
  if (template.Resources[id].Properties.StreamSpecification && !streamArn?.startsWith(`${tableArn}/stream/`))
    throw new Error(`restore needs { streamArn }, with the LatestStreamArn of ${name}`)
  const text = JSON.stringify(template)
  if (!text.includes(`{"Ref":"${id}"}`)) throw new Error(`${id} is restored twice. Keep only the newest call`)
  if (text.includes(`"${tableArn}"`))
    throw new Error(`The template already uses ${name}. Restore each table under its own name`)

  const replacements = new Map([
    [id, name],
    [`${id}.Arn`, tableArn],
    [`${id}.StreamArn`, streamArn],
  ])
  // This covers the variables of an `Fn::Sub`.
  const substitute = (value) => value.replace(/\$\{([\w.]+)\}/g, (whole, target) => replacements.get(target) ?? whole)
  const replaceIn = (parent) => {
    for (const [key, value] of Object.entries(parent)) {
      const replacement = replacements.get(value?.Ref ?? [value?.['Fn::GetAtt']].flat().join('.'))
      if (replacement !== undefined) parent[key] = replacement
      else if (typeof value === 'string') parent[key] = substitute(value)
      else if (typeof value === 'object' && value !== null) replaceIn(value)
    }
  }
  replaceIn(template)
}

/** Returns the properties of the resources of this type. */
function all({ Resources }, type) {
  return Object.values(Resources)
    .filter(({ Type }) => Type === type)
    .map((resource) => (resource.Properties ??= {}))
}

/** Returns the properties of the tables. Warns if an earlier edit has given a generated table another type. */
function tablesOf(template) {
  for (const [id, { Type }] of Object.entries(template.Resources))
    if (GENERATED_TABLE.test(id) && Type !== TABLE)
      warn(`${id} is no longer of type ${TABLE}, so set its encryption and deletion protection yourself.`)
  return all(template, TABLE)
}

/**
 * Returns each generated function, with the id of its role's policy unless an earlier edit has removed that. It goes by
 * logical ids, because an edit can replace any property. A renamed or copied function is found by its `DependsOn`.
 */
function generatedFunctions({ Resources }) {
  const policies = Object.keys(Resources).filter((id) => id.includes('RoleDefaultPolicy'))
  return Object.entries(Resources).flatMap(([id, fn]) => {
    const dependency = policies.find((one) => [fn.DependsOn].flat().includes(one))
    const hasKnownId = [RELAY, SWEEPER, VERIFIER].includes(id) || CONSUMER_FUNCTION.test(id)
    if (!hasKnownId && !(fn.Type === 'AWS::Lambda::Function' && dependency)) return []
    if (!fn.Type?.endsWith('::Function')) return [] // an earlier edit has replaced it
    const isItsRole = (role) => isDeepStrictEqual(fn.Properties.Role, { 'Fn::GetAtt': [role?.Ref, 'Arn'] })
    const attached = policies.find((one) => [Resources[one].Properties.Roles].flat().some(isItsRole))
    return [{ id, fn, policyId: attached ?? dependency }]
  })
}

/** A second call with the same actions extends the statement of the first, because IAM limits a policy's size. */
function allow({ PolicyDocument: { Statement } }, actions, Resource) {
  const statement = { Action: [...actions], Effect: 'Allow', Resource }
  const earlier = Statement.find((one) => isDeepStrictEqual({ ...one, Resource }, statement))
  if (earlier === undefined) Statement.push(statement)
  else earlier.Resource = [...new Set([earlier.Resource, Resource].flat())]
}

function warn(text) {
  console.error(`warning: ${text}`)
}

function isReference(value) {
  return Object.keys(value ?? {}).some((key) => key === 'Ref' || key.startsWith('Fn::'))
}
