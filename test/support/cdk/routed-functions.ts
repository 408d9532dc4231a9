import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { readRelaySettings } from '../../../src/deployment/settings.ts'
import type { Resource } from './cdk.ts'

export type Resources = Readonly<Record<string, Resource>>

const PSEUDO: Readonly<Record<string, string>> = {
  'AWS::AccountId': '000000000000',
  'AWS::Partition': 'aws',
  'AWS::Region': 'eu-central-1',
  'AWS::StackName': 'Stack',
  'AWS::URLSuffix': 'amazonaws.com',
}

/** What a deployment makes of a value of a template. `named` gives the `Ref` of a resource. */
export function deployedText(value: unknown, named: (id: string) => string = (id) => id): string {
  if (typeof value === 'string') return value
  const { Ref, 'Fn::GetAtt': attribute, 'Fn::Join': join } = value as Record<string, [string, string & unknown[]]>
  if (join !== undefined) return join[1].map((part) => deployedText(part, named)).join(join[0])
  const { 'Fn::Select': select } = value as Record<string, [number, { 'Fn::Split': [string, unknown] }]>
  if (select !== undefined) {
    const [separator, text] = select[1]['Fn::Split']
    return String(deployedText(text, named).split(separator)[select[0]])
  }
  if (attribute?.[1] === 'QueueName') return named(attribute[0]).replace(/.*\//, '')
  if (attribute !== undefined) return attribute.join('.')
  if (typeof Ref !== 'string') throw new Error(`Not known: ${JSON.stringify(value)}`)
  return PSEUDO[Ref] ?? named(Ref)
}

/** The resource whose logical id, without its hash, is `name`. */
export function resourceNamed(resources: Resources, name: string): Resource & { readonly id: string } {
  const id = Object.keys(resources).find((one) => one.replace(/[0-9A-F]{8}$/, '') === name)
  if (id === undefined) throw new Error(`There is no ${name} among ${Object.keys(resources)}`)
  return { id, ...(resources[id] as Resource) }
}

/** The variables of a deployed function. */
export function variablesOf(
  resources: Resources,
  name: string,
  named?: (id: string) => string,
): Record<string, string> {
  const { Variables } = resourceNamed(resources, name).Properties['Environment'] as { Variables: object }
  return Object.fromEntries(Object.entries(Variables).map(([key, value]) => [key, deployedText(value, named)]))
}

/** The routes that a deployed relay reads. `layer`: the folder that stands for `/opt`. */
export function deployedRoutes(resources: Resources, layer = '') {
  const read = (path: string): string => readFileSync(join(layer, path.replace('/opt/', '')), 'utf8')
  const { routes } = readRelaySettings(variablesOf(resources, 'OutboxRelay'), read)
  return routes.map(({ to, ...selection }) => ({ ...selection, to: to.map(({ name }) => name) }))
}

/** The content of an SSM parameter. */
export function parameterOf(resources: Resources, name: string): Record<string, unknown> {
  return JSON.parse(deployedText(resourceNamed(resources, `${name}Parameter`).Properties['Value']))
}
