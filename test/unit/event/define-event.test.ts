import * as v from 'valibot'
import { describe, expect, expectTypeOf, it, vi } from 'vitest'
import {
  defineEvent,
  type EventDefinition,
  type StandardSchema,
  schemaOf,
  validateData,
} from '../../../src/event/define-event.ts'
import type { NewEvent } from '../../../src/event/event.ts'
import { on } from '../../../src/handler/define/handler.ts'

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

it('defineEvent keeps the types of a schema in a callback, with type arguments, and in utility types', () => {
  const definition = { type: 't', schema: v.number() } as const
  type Defined = EventDefinition<number, number, 't'>
  expectTypeOf([definition].map((one) => defineEvent(one))).toEqualTypeOf<Defined[]>()
  const mapped: EventDefinition[] = [definition].map(defineEvent)
  expect(mapped).toMatchObject([definition])
  const wrap = <Type extends string, Schema extends StandardSchema>(type: Type, schema: Schema) =>
    defineEvent<Type, Schema>({ type, schema })
  expectTypeOf(wrap('t', v.number())).toEqualTypeOf<Defined>()
  expectTypeOf<ReturnType<typeof defineEvent<'t', typeof definition.schema>>>().toEqualTypeOf<Defined>()
  expectTypeOf<ReturnType<typeof defineEvent>>().toEqualTypeOf<EventDefinition>()
  expectTypeOf<Parameters<typeof defineEvent>>().branded.toEqualTypeOf<
    [
      {
        readonly type: string
        readonly schema: StandardSchema
        readonly source?: string | undefined
        readonly group?: ((data: unknown) => string) | undefined
      },
    ]
  >()
})

describe('the source and group of a definition', () => {
  type Booking = { readonly id: string }
  const type = 'booking.paid'
  const data = { id: 'b-1' }
  const schema = v.object({ id: v.string(), seats: v.optional(v.pipe(v.string(), v.toNumber()), '1') })
  const Paid = defineEvent({ type, schema, source: 'ferry', group: ({ id }) => id })

  it('make `source` optional only where the definition has one', () => {
    const sources = [
      defineEvent({ type, schema, source: 'ferry' }).create({ data }),
      defineEvent({ type, source: 'ferry' }).create({ data }),
      defineEvent<Booking>({ type, source: 'ferry' }).create({ data }),
      defineEvent<Booking, typeof type>({ type, source: 'ferry' }).create({ data }),
      defineEvent<typeof type, typeof schema>({ type, schema, source: 'ferry' }).create({ data }),
    ].map(({ source }) => source)
    expect(sources).toEqual(Array(5).fill('ferry'))

    // @ts-expect-error the definition has no source
    defineEvent({ type, schema, group: ({ id }) => id }).create({ data })
    // @ts-expect-error the definition has no source
    defineEvent<Booking>({ type }).create({ data })
    // @ts-expect-error the definition may have no source
    defineEvent({ type, schema, source: process.env['SOURCE'] }).create({ data })
  })

  it("give `group` the schema's input type, and require text from it", () => {
    const typed = (given: v.InferInput<typeof schema>): string => given.id
    defineEvent({
      type,
      group: (given) => {
        expectTypeOf(given).toEqualTypeOf<v.InferInput<typeof schema>>()
        return typed(given)
      },
      schema,
    })
    const Untested = defineEvent<Booking>({
      type,
      source: 'ferry',
      group: (given) => {
        expectTypeOf(given).toEqualTypeOf<Booking>()
        return given.id
      },
    })
    expect(Untested.create({ data }).group).toBe('b-1')

    // @ts-expect-error the input may lack `seats`
    defineEvent({ type, schema, group: ({ seats }) => seats })
    // @ts-expect-error the data has no such property
    defineEvent({ type, schema, source: 'ferry', group: ({ bookingId }) => bookingId })
  })

  it('leave the definition usable where one without them is expected', () => {
    const plain: EventDefinition<v.InferInput<typeof schema>, v.InferOutput<typeof schema>> = Paid
    const create = <Input, Output>(definition: EventDefinition<Input, Output>, given: Input) =>
      definition.create({ source: 'agency', data: given })
    expect(create(Paid, data)).toEqual(plain.create({ source: 'agency', data }))
    on(Paid, 'mail', (event) => {
      expectTypeOf(event.type).toEqualTypeOf<typeof type>()
      expectTypeOf(event.data.seats).toEqualTypeOf<number>()
    })
  })

  it('are defaults, so a value that is passed wins, and undefined does not', () => {
    expect(Paid.create({ data })).toMatchObject({ source: 'ferry', group: 'b-1' })
    expect(Paid.create({ source: undefined, group: undefined, data })).toMatchObject({ source: 'ferry', group: 'b-1' })
    expect(Paid.create({ source: 'agency', group: 'all', data })).toMatchObject({ source: 'agency', group: 'all' })
  })

  it('call `group` once with the data as it is given, and not if a group is passed', () => {
    const group = vi.fn(({ id }: Booking) => id)
    const Counted = defineEvent({ type, schema, source: 'ferry', group })
    Counted.create({ data })
    Counted.create({ group: 'all', data })
    expect(group.mock.calls).toEqual([[{ id: 'b-1' }]])
  })

  it.each([
    [{ source: '' }, 'source must be 1–256 ASCII'],
    [{ source: null }, 'source must be 1–256 ASCII'],
    [{ group: 'bookingId' }, 'group must be a function of the data'],
    [{ group: null }, 'group must be a function of the data'],
  ])('are checked at once: %o', (given, message) => {
    expect(() => defineEvent({ type, ...given } as never)).toThrow(message)
  })
})

describe('defineEvent without a schema', () => {
  type Order = { readonly total: number }

  it('types the producer and the handler, and validates nothing', async () => {
    const Placed = defineEvent<Order>({ type: 'order.placed' })
    // @ts-expect-error total is not a number
    const event = Placed.create({ source: 'shop', data: { total: '1' } })
    expect(event).toStrictEqual({ source: 'shop', type: 'order.placed', data: { total: '1' } })
    const received: unknown[] = []
    const handler = on(Placed, 'ship', ({ data }) => {
      expectTypeOf(data).toEqualTypeOf<Order>()
      received.push(data)
    })
    await handler.run(
      { source: 'shop', type: event.type, data: event.data, id: '1', time: '', headers: {} },
      {} as never,
    )
    expect(received).toEqual([{ total: '1' }])
  })

  it('keeps the literal type with a second type argument, so that a handler can narrow by it', () => {
    const Placed = defineEvent<Order, 'order.placed'>({ type: 'order.placed' })
    const Paid = defineEvent<string, 'order.paid'>({ type: 'order.paid' })
    const { types } = on([Placed, Paid], 'count', (event) => {
      if (event.type === 'order.placed') expectTypeOf(event.data).toEqualTypeOf<Order>()
      else expectTypeOf(event.data).toEqualTypeOf<string>()
    })
    expect(types).toEqual(['order.placed', 'order.paid'])
    // @ts-expect-error the two names differ
    defineEvent<Order, 'order.placed'>({ type: 'order.paid' })
    expectTypeOf(defineEvent({ type: 'tick' })).toEqualTypeOf<EventDefinition<unknown, unknown, 'tick'>>()
  })

  it('is not chosen for a definition that has a `schema`', () => {
    const sound = { type: 't', schema: v.number() } as const
    expectTypeOf(defineEvent(sound)).toEqualTypeOf<EventDefinition<number, number, 't'>>()
    expectTypeOf(defineEvent<'t', typeof sound.schema>).toBeCallableWith(sound)
    const wrong = { type: 't', schema: { total: v.number() } }
    // @ts-expect-error this is not a schema
    expect(() => defineEvent(wrong)).toThrow('must be a Standard Schema')
    // @ts-expect-error the schema is undefined
    expect(() => defineEvent<Order>({ type: 't', schema: undefined })).toThrow('must be a Standard Schema')
    // @ts-expect-error the option is mistyped
    expect(() => defineEvent({ type: 't', shema: v.number() })).toThrow('"shema" is not an option')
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
