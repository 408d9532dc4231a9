import { isAboutConsumer, repeatIn, type TemplateConsumer } from './consumer-part.ts'

export type PolicyDocument = { readonly Statement: readonly { readonly Resource: unknown }[] }

/** IAM's limit for a managed policy. */
const MAX_POLICY_CHARACTERS = 6144
/** The mean length of the ARNs in an operator's policy, for a stack whose name has up to 30 characters. */
const ARN_CHARACTERS = 130

/** Extends the statements that cover the prebuilt template's consumer to the resources of all `consumers`. */
export function repeatInPolicy(document: PolicyDocument, consumers: readonly TemplateConsumer[]): PolicyDocument {
  const Statement = document.Statement.map((one) =>
    isAboutConsumer(one) ? { ...one, Resource: repeatIn([one.Resource].flat(), consumers) } : one,
  )
  return { ...document, Statement }
}

/**
 * Like `repeatInPolicy`, but respects the size limit of a managed policy. Consumers that do not fit go into additional
 * policies, which contain only their resources.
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
