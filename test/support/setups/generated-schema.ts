import { z } from 'zod'

type Properties = Record<string, unknown>
export type Spelling = (name: string) => string

export const camelCase: Spelling = (name) => name.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase())

const status = z.enum(['open', 'paid', 'unknown']).catch('unknown')
const FIELDS: readonly (readonly [name: string, schema: z.ZodType, value: (n: number) => unknown])[] = [
  ['customer_id', z.uuid(), (n) => `0b6f3c1e-5a52-4c0e-9d57-${String(n).padStart(12, '0')}`],
  ['display_name', z.string(), (n) => `The name that a customer sees on line ${n} of an invoice`],
  ['total_amount', z.number().int(), (n) => n * 100],
  ['is_active', z.boolean(), (n) => n % 2 === 0],
  ['created_at', z.iso.datetime().transform((text) => new Date(text)), (n) => new Date(n * 1e10).toISOString()],
  ['payment_status', status, (n) => (n % 3 === 0 ? 'open' : 'paid')],
  ['canceled_reason', z.string().nullable().optional(), () => null],
  [
    'receipt_url',
    z.union([z.string(), z.number()]),
    (n) => `https://example.com/receipts/${'0123456789'.repeat(19)}/${n}`,
  ],
]

/**
 * A schema as SDK generators make them, and 5 KB of data for it. It renames 80 fields at three depths. Each object is
 * the second branch of a plain union, and has enums with a fallback.
 */
export function generatedSchema(spell: Spelling = camelCase): { schema: z.ZodType; data: Properties } {
  const rename = (all: Properties): Properties =>
    Object.fromEntries(Object.entries(all).map(([name, value]) => [spell(name), value]))

  const level = (first: number, count: number, inner?: ReturnType<typeof generatedSchema>) => {
    const shape: Record<string, z.ZodType> = inner ? { inner_object: inner.schema } : {}
    const data: Properties = inner ? { inner_object: inner.data } : {}
    for (let n = first; n < first + count; n++) {
      const [name, schema, value] = FIELDS[n % FIELDS.length] as (typeof FIELDS)[number]
      const field = `${name}_${'abcdefghij'[Math.floor(n / FIELDS.length)]}`
      shape[field] = schema
      data[field] = value(n)
    }
    const deleted = z.object({ deleted_at: z.string() }).transform(rename)
    return { schema: z.union([deleted, z.object(shape).transform(rename)]), data }
  }
  return level(0, 30, level(30, 28, level(58, 20)))
}
