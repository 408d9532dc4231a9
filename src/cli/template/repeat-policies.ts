import { isAboutConsumer, repeatPerConsumer, type TemplateConsumer } from './consumer-part.ts'

export type PolicyDocument = { readonly Statement: readonly { readonly Resource: unknown }[] }

/**
 * IAM allows a managed policy 6,144 characters. The rest is a margin for an edit, such as a key. Another limit would move
 * consumers between policies that operators have attached.
 */
const MAX_POLICY_CHARACTERS = 6088
/**
 * The assumed length of an ARN, for estimating a policy's size before deployment. It is the average length of the ARNs
 * in the operators' IAM policy, if the stack name has up to 30 characters.
 */
const ARN_CHARACTERS = 130

/**
 * Extends an IAM policy from the prebuilt template, which has one sample consumer. Each statement that covers a
 * resource of that consumer gets the matching resources of all `consumers` instead. A statement that has no resource
 * left is dropped, because IAM would reject it.
 */
export function repeatInPolicy(document: PolicyDocument, consumers: readonly TemplateConsumer[]): PolicyDocument {
  const Statement = document.Statement.flatMap((one) => {
    if (!isAboutConsumer(one)) return [one]
    const Resource = repeatPerConsumer([one.Resource].flat(), consumers)
    return Resource.length === 0 ? [] : [{ ...one, Resource }]
  })
  return { ...document, Statement }
}

/**
 * Extends an IAM managed policy from the prebuilt template to all `consumers`, and splits it if it would exceed IAM's
 * size limit. The consumers that do not fit go into additional policies, which cover only the resources of those
 * consumers.
 */
export function splitPolicy(document: PolicyDocument, consumers: readonly TemplateConsumer[]): PolicyDocument[] {
  let fitting = consumers.length
  while (fitting > 1 && sizeOf(repeatInPolicy(document, consumers.slice(0, fitting))) > MAX_POLICY_CHARACTERS)
    fitting -= 1
  const first = repeatInPolicy(document, consumers.slice(0, fitting))
  if (fitting === consumers.length) return [first]

  const Statement = document.Statement.filter(isAboutConsumer).map((one) => ({
    ...one,
    Resource: [one.Resource].flat().filter(isAboutConsumer),
  }))
  return [first, ...splitPolicy({ ...document, Statement }, consumers.slice(fitting))]
}

function sizeOf(document: PolicyDocument): number {
  const deployed = (arn: unknown): unknown => (typeof arn === 'string' ? arn : 'x'.repeat(ARN_CHARACTERS))
  return JSON.stringify(document, (name, value) => (name === 'Resource' ? [value].flat().map(deployed) : value)).length
}
