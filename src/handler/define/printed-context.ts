import { inspect } from 'node:util'

function withoutLambdaContext(this: Readonly<Record<PropertyKey, unknown>>): object {
  const { lambdaContext: _context, toJSON: _json, [inspect.custom]: _inspect, ...printed } = this
  return printed
}

/**
 * Keeps `ctx.lambdaContext` out of logs, because middleware puts secrets there. The property must survive `{ ...ctx }`,
 * so it is enumerable, and so are these hooks.
 */
export const PRINT_HOOKS: object = { toJSON: withoutLambdaContext, [inspect.custom]: withoutLambdaContext }

/** Applies the hooks for a logger that reads each field by itself, as pino does. */
export function asPrinted(fields: object): object {
  return Reflect.get(fields, 'toJSON') === withoutLambdaContext ? withoutLambdaContext.call({ ...fields }) : fields
}
