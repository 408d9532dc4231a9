import type { StandardSchema } from '../standard-schema.ts'
import { describeEffect } from './describe-effect.ts'
import { describeValibot } from './describe-valibot.ts'
import { describeZod, describeZodMini } from './describe-zod.ts'
import { type Converter, type Description, type Side, TARGET } from './description.ts'

const known = new WeakMap<StandardSchema, Readonly<Record<Side, Description>>>()

/** Returns what a schema declares about its input and output. Both are empty if its library does not tell. */
export function describe(schema: StandardSchema): Readonly<Record<Side, Description>> {
  const sides = known.get(schema) ?? { input: describeSide(schema, 'input'), output: describeSide(schema, 'output') }
  known.set(schema, sides)
  return sides
}

function describeSide(schema: StandardSchema, side: Side): Description {
  const { vendor, jsonSchema } = schema['~standard'] as { vendor: string; jsonSchema?: Converter }
  try {
    if (vendor === 'valibot') return describeValibot(schema, side)
    if (vendor === 'effect' && 'ast' in schema) return side === 'input' ? describeEffect(Object(schema.ast)) : {}
    if (jsonSchema === undefined) return '_zod' in schema ? describeZodMini(schema, side) : {}
    return vendor === 'zod' ? describeZod(jsonSchema, side) : jsonSchema[side]({ target: TARGET })
  } catch {
    return {}
  }
}
