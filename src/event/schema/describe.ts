import type { StandardSchema } from '../standard-schema.ts'
import { describeEffect } from './describe-effect.ts'
import { describeValibot } from './describe-valibot.ts'
import { describeZod, describeZodMini } from './describe-zod.ts'
import { type Converter, type Description, type Side, TARGET } from './description.ts'
import { fromEffect3 } from './from-effect-3.ts'
import { fromZod3 } from './from-zod-3.ts'

const EFFECT_3 = Symbol.for('effect/Schema')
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
    if (vendor === 'effect' && 'ast' in schema) {
      const ast = Object(schema.ast)
      return side === 'input' ? describeEffect(EFFECT_3 in schema ? fromEffect3(ast) : ast) : {}
    }
    if (vendor === 'zod' && !('_zod' in schema) && '_def' in schema) return describeZodMini(fromZod3(schema), side)
    if (jsonSchema === undefined) return '_zod' in schema ? describeZodMini(schema, side) : {}
    return vendor === 'zod' ? describeZod(jsonSchema, side) : jsonSchema[side]({ target: TARGET })
  } catch {
    return {}
  }
}
