/* Finds the generated resources in a template that an earlier edit may have changed. */
import { isDeepStrictEqual } from 'node:util'
import { isObject } from '../base/members.ts'
import type { Resource, Template } from './cloudformation.ts'

export const RELAY = 'OutboxRelay5EB66629'
export const SWEEPER = 'OutboxSweeperD9EF836C'
export const VERIFIER = 'OutboxVerifier8A659242'
export const CONSUMER_FUNCTION = /Function40CB859D$/
export const TABLE = 'AWS::DynamoDB::GlobalTable'
const GENERATED_TABLE = /^OutboxTableF17138FA$|Ledger5EE5C903$/

type Properties = Resource['Properties']
/** `policyId` names the policy of the function's role, unless an earlier edit has removed that. */
type GeneratedFunction = { readonly id: string; readonly fn: Resource; readonly policyId: string | undefined }

/** Returns the properties of the resources of this type. */
export function propertiesOfAll({ Resources }: Template, type: string): Properties[] {
  return Object.values(Resources)
    .filter(({ Type }) => Type === type)
    .map((resource) => (resource.Properties ??= {}))
}

/** Returns the properties of one resource. Throws if an earlier edit has removed it. */
export function propertiesOfOne({ Resources }: Template, id: string): Properties {
  const properties = Resources[id]?.Properties
  if (properties === undefined) throw new Error(`The template has no ${id}. Call this before the edit that removes it`)
  return properties
}

/** Returns the properties of the tables. Warns if an earlier edit has given a generated table another type. */
export function tablesOf(template: Template): Properties[] {
  for (const [id, { Type }] of Object.entries(template.Resources))
    if (GENERATED_TABLE.test(id) && Type !== TABLE)
      warn(`${id} is no longer of type ${TABLE}, so set its encryption and deletion protection yourself.`)
  return propertiesOfAll(template, TABLE)
}

/** Goes by logical ids, because an edit can replace any property. A renamed or copied function is found by its `DependsOn`. */
export function generatedFunctions({ Resources }: Template): GeneratedFunction[] {
  const policies = Object.keys(Resources).filter((id) => id.includes('RoleDefaultPolicy'))
  return Object.entries(Resources).flatMap(([id, fn]) => {
    const dependency = policies.find((one) => [fn.DependsOn].flat().includes(one))
    const hasKnownId = [RELAY, SWEEPER, VERIFIER].includes(id) || CONSUMER_FUNCTION.test(id)
    if (!hasKnownId && !(fn.Type === 'AWS::Lambda::Function' && dependency)) return []
    // An earlier edit has replaced it.
    if (!fn.Type?.endsWith('::Function')) return []

    const isItsRole = (role: unknown): boolean =>
      isDeepStrictEqual(fn.Properties['Role'], { 'Fn::GetAtt': [Object(role).Ref, 'Arn'] })
    const attached = policies.find((one) => [Resources[one]?.Properties['Roles']].flat().some(isItsRole))
    return [{ id, fn, policyId: attached ?? dependency }]
  })
}

/** Whether a value is a `Ref` or another intrinsic function, which only CloudFormation can resolve. */
export const isReference = (value: unknown): boolean =>
  isObject(value) && Object.keys(value).some((key) => key === 'Ref' || key.startsWith('Fn::'))

/** Whether a value is an ARN of this form, or a reference that may resolve to one. */
export const mayBeArn = (value: unknown, form: RegExp): boolean =>
  typeof value === 'string' ? form.test(value) || value.startsWith('{{resolve:') : isReference(value)

export function warn(text: string): void {
  process.stderr.write(`warning: ${text}\n`)
}
