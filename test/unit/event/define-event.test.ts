import * as v from 'valibot'
import { describe, expect, expectTypeOf, it } from 'vitest'
import { defineEvent, type StandardSchema, schemaOf, validateData } from '../../../src/event/define-event.ts'
import type { NewEvent } from '../../../src/event/event.ts'

const OrderPlaced = defineEvent({
  type: 'order.placed',
  schema: v.object({
    total: v.number(),
    items: v.array(v.object({ sku: v.string() })),
    at: v.pipe(
      v.string(),
      v.transform((text) => new Date(text)),
    ),
  }),
})

describe('defineEvent', () => {
  it("types the payload as the schema's input for producers, and as its output for handlers", async () => {
    const event = OrderPlaced.create({ source: 'shop', key: 'o-1', data: { total: 1, items: [], at: '2026-01-31' } })
    expectTypeOf(event.type).toEqualTypeOf<'order.placed'>()
    expectTypeOf(event).toExtend<NewEvent>()
    // @ts-expect-error total is missing
    OrderPlaced.create({ source: 'shop', key: 'o-1', data: { items: [], at: '' } })
    const validation = await validateData(OrderPlaced, event.data)
    if (!validation.ok) throw new Error('valid data expected')
    expectTypeOf(validation.value.at).toEqualTypeOf<Date>()
    expect(validation.value.at).toEqual(new Date('2026-01-31'))
  })

  it('attaches the schema to events as a hidden property that survives object spread', () => {
    const event = OrderPlaced.create({
      source: 'shop',
      group: 'o',
      sequence: 'auto',
      data: { total: 1, items: [], at: '' },
    })
    expect(Object.keys(event).sort()).toEqual(['data', 'group', 'sequence', 'source', 'type'])
    expect(schemaOf({ ...event })).toBe(OrderPlaced.schema)
    expect(schemaOf({ source: 'shop' })).toBeUndefined()
  })

  it("exposes an event's schema to other copies of the package through a global symbol", () => {
    const event = OrderPlaced.create({ source: 'shop', key: 'o', data: { total: 1, items: [], at: '' } })
    expect(Reflect.get(event, Symbol.for('dynamodb-outbox.schema'))).toBe(OrderPlaced.schema)
  })

  it('rejects an invalid definition', () => {
    const refusal = (definition: object) => () => defineEvent(definition as never)
    expect(refusal({ type: 'order  placed', schema: v.any() })).toThrow('type must be 1–128')
    expect(refusal({ type: 't', schema: v.any(), name: 'x' })).toThrow('defineEvent: "name" is not an option')
    for (const schema of [undefined, {}, { '~standard': {} }]) {
      expect(refusal({ type: 't', schema })).toThrow('schema must be a Standard Schema')
    }
  })
})

describe('validateData', () => {
  it('returns the paths of the invalid values', async () => {
    const data = { total: 'secret', items: [{ sku: 'a' }, { sku: 7 }], at: 'x' }
    expect(await validateData(OrderPlaced, data)).toMatchObject({
      ok: false,
      paths: ['data.total', 'data.items[1].sku'],
    })
  })

  it('returns at most five paths', async () => {
    const schema = v.array(v.number())
    const validation = await validateData(
      { schema },
      Array.from({ length: 9 }, () => 'x'),
    )
    expect(validation).toMatchObject({ ok: false, paths: [0, 1, 2, 3, 4].map((n) => `data[${n}]`) })
  })

  it('formats issue paths that contain strings, numbers and symbols', async () => {
    const issues = [{ message: '', path: ['lines', 0, 'unit price', Symbol('s')] }]
    const schema: StandardSchema = { '~standard': { version: 1, vendor: 'test', validate: () => ({ issues }) } }
    expect(await validateData({ schema }, 1)).toMatchObject({
      ok: false,
      paths: ['data.lines[0]["unit price"]["Symbol(s)"]'],
    })
  })

  it('waits for an asynchronous schema', async () => {
    const schema = v.pipeAsync(
      v.number(),
      v.checkAsync(async (value) => value > 1),
    )
    expect(await validateData({ schema }, 2)).toEqual({ ok: true, value: 2 })
    expect(await validateData({ schema }, 1)).toMatchObject({ ok: false, paths: ['data'] })
  })

  it('rethrows an exception from the schema, instead of reporting the data as invalid', async () => {
    const validate = () => {
      throw new Error('no database')
    }
    const schema: StandardSchema = { '~standard': { version: 1, vendor: 'test', validate } }
    await expect(validateData({ schema }, 1)).rejects.toThrow('no database')
  })
})
