import { checkOptions } from '../base/options.ts'
import type { NewEvent } from './event.ts'
import { memberPath } from './json.ts'
import { SCHEMA_ADVICE } from './schema-advice.ts'
import type { SchemaIssue, StandardSchema } from './standard-schema.ts'
import { checkName, invalidEvent } from './validate.ts'

export type { SchemaIssue, StandardSchema }

/**
 * A type of event with a schema for its data. The code that writes the event and the code that handles it share this
 * definition.
 */
export type EventDefinition<Input = unknown, Output = Input, Type extends string = string> = {
  readonly type: Type
  readonly schema: StandardSchema<Input, Output>
  /**
   * Creates an event of this type. Its data is checked when you write the event, as the JSON value that the handler
   * will get.
   */
  readonly create: (event: Omit<NewEvent<Input, Type>, 'type'>) => NewEvent<Input, Type>
}

/** An event has its schema under this symbol. A copy with `{ ...event }` keeps it, and it is not part of the JSON. */
const SCHEMA = Symbol.for('dynamodb-outbox.schema')
/** The event brings this code along, so that a bundle without `defineEvent` does not contain it. */
const ADVICE = Symbol.for('dynamodb-outbox.advice')

/**
 * Defines a type of event with a schema of Valibot, Zod, ArkType or another Standard Schema library. The data is
 * checked when you write the event, and again before your handler gets it.
 *
 * The outbox stores the data as you give it, and warns of members that the schema strips. The handler gets the output
 * of the schema.
 */
export function defineEvent<const Type extends string, Schema extends StandardSchema>(definition: {
  readonly type: Type
  readonly schema: Schema
}): EventDefinition<SchemaInput<Schema>, SchemaOutput<Schema>, Type> {
  checkOptions('defineEvent', definition, { type: true, schema: true } satisfies Record<keyof typeof definition, true>)
  const { type, schema } = definition
  checkName('type', type, 'type')
  if (typeof schema?.['~standard']?.validate !== 'function')
    throw invalidEvent(
      'schema',
      'must be a Standard Schema, for example of Valibot, Zod (3.24 or later) or ArkType (2 or later)',
    )
  return {
    type,
    schema,
    create: (event) =>
      Object.assign({}, event, { type, [SCHEMA]: schema, [ADVICE]: SCHEMA_ADVICE }) as NewEvent<
        SchemaInput<Schema>,
        Type
      >,
  }
}

/** The schema of an event, if a definition created the event. */
export function schemaOf(event: object): StandardSchema | undefined {
  return (event as { readonly [SCHEMA]?: StandardSchema })[SCHEMA]
}

export function adviceOf(event: object): typeof SCHEMA_ADVICE | undefined {
  return Reflect.get(event, ADVICE)
}

/**
 * The value that the schema returned, or where the data does not fit: at most five paths such as `data.items[3].total`,
 * never a value. `issues` come from the schema library. Their messages may contain data, so do not log them.
 */
export type Validation<Output> =
  | { readonly ok: true; readonly value: Output }
  | { readonly ok: false; readonly paths: readonly string[]; readonly issues: readonly SchemaIssue[] }

const MAX_PATHS = 5

/** Checks data against a schema. Rejects only if the schema itself throws. */
export async function validateData<Output>(
  { schema }: { readonly schema: StandardSchema<unknown, Output> },
  data: unknown,
): Promise<Validation<Output>> {
  const result = await schema['~standard'].validate(data)
  if (result.issues === undefined) return { ok: true, value: result.value }
  const paths = new Set(result.issues.map(issuePath))
  return { ok: false, paths: [...paths].slice(0, MAX_PATHS), issues: result.issues }
}

function issuePath({ path = [] }: SchemaIssue): string {
  return path.reduce<string>((text, segment) => {
    const key = typeof segment === 'object' ? segment.key : segment
    return typeof key === 'number' ? `${text}[${key}]` : memberPath(text, String(key))
  }, 'data')
}

/** The type that a schema accepts. @opaque */
type SchemaInput<Schema extends StandardSchema> = NonNullable<Schema['~standard']['types']>['input']

/** The type that a schema returns. @opaque */
type SchemaOutput<Schema extends StandardSchema> = NonNullable<Schema['~standard']['types']>['output']
