/* The edits that point the template's references at a resource outside the stack. */

import { isObject } from '../base/members.ts'
import { checkOptions } from '../base/options.ts'
import type { Template } from './cloudformation.ts'
import { mayBeArn, propertiesOfOne, TABLE } from './resources.ts'

const TOPIC = 'Alarms04B5A0BF'
const STANDARD_TOPIC_ARN = /^arn:[\w-]+:sns:[\w-]+:\d{12}:[\w-]+$/
const TABLE_ARN = /^arn:[\w-]+:dynamodb:[\w-]+:\d{12}:table\/([\w.-]+)$/

/**
 * Sends the notifications of all alarms to an existing SNS topic in the stack's Region, instead of the generated one.
 * `arn` is its ARN, or a reference such as `{ Ref: 'AlarmTopicArn' }`. The output `AlarmTopic` then has that ARN. The
 * generated topic is removed, with its subscriptions, unless a resource of your own refers to it.
 *
 * @example
 * import { alarmTopic, type Template } from 'dynamodb-outbox/template'
 *
 * export default function (template: Template): void {
 *   alarmTopic(template, 'arn:aws:sns:us-east-1:111111111111:on-call')
 * }
 */
export function alarmTopic(template: Template, arn: string | object): void {
  if (!mayBeArn(arn, STANDARD_TOPIC_ARN)) throw new Error('alarmTopic needs the ARN of a standard SNS topic')

  // Other resources keep their topic. A topic policy would otherwise overwrite that of the existing one.
  const alarms = Object.values(template.Resources).filter(({ Type }) => /^AWS::CloudWatch::\w*Alarm$/.test(Type))
  const users = [...alarms, template.Outputs['AlarmTopic']]
  const usesTopic = (part: unknown): boolean => JSON.stringify(part).includes(TOPIC)
  if (!usesTopic(users)) throw new Error('No alarm uses the generated topic any longer. Call alarmTopic only once')

  replaceReferences(users, new Map([[TOPIC, arn]]))
  const { [TOPIC]: _, ...others } = template.Resources
  if (!usesTopic([others, template.Outputs])) delete template.Resources[TOPIC]
}

/**
 * Points each reference to the table with the logical id `id` at a restored table, so call it after your other edits.
 * A ledger needs no `streamArn`. The damaged table stays in the stack, so **keep this call for good**, or the stack
 * returns to that table.
 */
export function restore(
  template: Template,
  id: string,
  restored: { readonly tableArn: string; readonly streamArn?: string | undefined },
): void {
  const tables = Object.keys(template.Resources).filter((key) => template.Resources[key]?.Type === TABLE)
  if (!tables.includes(id)) throw new Error(`restore needs the logical id of a table: ${tables.join(', ')}`)

  const [tableArn, name] = TABLE_ARN.exec(restored?.tableArn) ?? []
  if (name === undefined) throw new Error('restore needs { tableArn }, with the ARN of the restored table')
  const { streamArn } = checkOptions('restore', restored, { tableArn: true, streamArn: true })
  if (propertiesOfOne(template, id)['StreamSpecification'] && !streamArn?.startsWith(`${tableArn}/stream/`))
    throw new Error(`restore needs { streamArn }, with the LatestStreamArn of ${name}`)

  const text = JSON.stringify(template)
  if (!text.includes(`{"Ref":"${id}"}`)) throw new Error(`${id} is restored twice. Keep only the newest call`)
  if (text.includes(`"${tableArn}"`))
    throw new Error(`The template already uses ${name}. Restore each table under its own name`)

  const replacements = { [id]: name, [`${id}.Arn`]: tableArn, [`${id}.StreamArn`]: streamArn }
  replaceReferences(template, new Map(Object.entries(replacements)))
}

/** Replaces each `Ref` and `Fn::GetAtt` of a target such as `Table.Arn`. Text also replaces a variable of an `Fn::Sub`. */
function replaceReferences(parent: object, replacements: ReadonlyMap<string, unknown>): void {
  const substitute = (variable: string, target: string): string => {
    const replacement = replacements.get(target)
    return typeof replacement === 'string' ? replacement : variable
  }

  for (const [key, value] of Object.entries(parent)) {
    const replacement = replacements.get(value?.Ref ?? [value?.['Fn::GetAtt']].flat().join('.'))
    if (replacement !== undefined) Reflect.set(parent, key, structuredClone(replacement))
    else if (typeof value === 'string') Reflect.set(parent, key, value.replace(/\$\{([\w.]+)\}/g, substitute))
    else if (isObject(value)) replaceReferences(value, replacements)
  }
}
