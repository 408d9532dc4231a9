import type { Template } from 'aws-cdk-lib/assertions'
import { permissionsOf, resourceOf, resourcesOf, textOf } from '../../support/cdk/cdk.ts'

/** The environment variables of a function, as text. */
export function environmentOf(template: Template, name: string): Record<string, string> {
  const { Environment = {} } = resourceOf(template, 'AWS::Lambda::Function', name).Properties
  const { Variables = {} } = Environment as { Variables?: Record<string, unknown> }
  return Object.fromEntries(Object.entries(Variables).map(([key, value]) => [key, textOf(value)]))
}

export const relayMay = (template: Template) => permissionsOf(template, 'OutboxRelayRoleDefaultPolicy')

/** Lists the template's event source mappings as `source → function`, such as `OutboxTable.StreamArn → OutboxRelay`. */
export function triggersOf(template: Template): readonly string[] {
  const mappings = Object.values(resourcesOf(template, 'AWS::Lambda::EventSourceMapping'))
  return mappings.map(({ Properties: { EventSourceArn, FunctionName } }) =>
    [EventSourceArn, FunctionName].map(textOf).join(' → '),
  )
}
