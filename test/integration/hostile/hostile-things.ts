/**
 * Stands in for customer data in the malformed values below. It must never appear in the library's logs or error
 * messages.
 */
export const SECRET = 'hunter2-4111111111111111'

/** Throws an error whose message is `SECRET`. */
export function fail(): never {
  throw new Error(SECRET)
}

/** Returns an object that throws on every property read or inspection. */
export function untouchable(): object {
  return new Proxy({}, { get: fail, has: fail, getPrototypeOf: fail, ownKeys: fail, getOwnPropertyDescriptor: fail })
}

export function revoked(): object {
  const { proxy, revoke } = Proxy.revocable({}, {})
  revoke()
  return proxy
}

const cyclic: { self?: unknown; message: string } = { message: SECRET }
cyclic.self = cyclic

/** An object that `await` treats as a promise. */
export function thenable(then: (ok: (value?: unknown) => void, no: (error?: unknown) => void) => void): object {
  return Object.defineProperty({}, 'then', { value: then })
}

/** Values that code may throw, each with a name for the title of the test. */
export const THROWN: ReadonlyArray<readonly [title: string, make: () => unknown]> = [
  ['undefined', () => undefined],
  ['null', () => null],
  ['a string', () => SECRET],
  ['a number', () => Number.NaN],
  ['a bigint', () => 1n],
  ['a symbol', () => Symbol(SECRET)],
  ['a function', () => () => SECRET],
  ['an error', () => new Error(SECRET)],
  ['a frozen error', () => Object.freeze(new Error(SECRET))],
  ['a frozen object', () => Object.freeze({ message: SECRET })],
  ['an object without a prototype', () => Object.create(null)],
  ['a cyclic object', () => cyclic],
  ['an error that is its own cause', () => ownCause()],
  ['an error with a message of 4 MB', () => new Error(`${SECRET}${'😀'.repeat(1_000_000)}`)],
  ['an error with lone surrogates and control characters', () => new Error(`\ud800\u0000\u0007${SECRET}\udfff`)],
  [
    'an error with personal data in its name',
    () => Object.assign(new Error('x'), { name: `${SECRET} of bob@example.org` }),
  ],
  ['an error whose name is not a string', () => Object.assign(new Error('x'), { name: { toString: () => SECRET } })],
  ['an error named "constructor"', () => Object.assign(new Error('x'), { name: 'constructor' })],
  ['an error with getters that throw', () => withGetters()],
  ['an object that throws on every property access', untouchable],
  ['a revoked proxy', revoked],
  ['an object whose toString throws', () => ({ toString: fail })],
  ['an object whose Symbol.toPrimitive returns an object', () => ({ [Symbol.toPrimitive]: () => ({}) })],
  ['an array with holes', () => new Array(3)],
  ['an aggregate error', () => new AggregateError([new Error(SECRET), null], SECRET)],
  ['an imitation of an OutboxError', () => ({ name: 'OutboxError', code: 'NO_SUCH_CODE', message: 5 })],
]

function ownCause(): Error {
  const error = new Error(SECRET)
  error.cause = error
  return error
}

function withGetters(): Error {
  const error = new Error('x')
  for (const member of ['name', 'message', 'code', 'cause', 'stack', '$metadata', 'CancellationReasons'])
    Object.defineProperty(error, member, { get: fail })
  return error
}

/** Serializes log lines into one string, so that a test can search them. */
export function textOf(lines: readonly unknown[]): string {
  return JSON.stringify(lines, (_, value: unknown) => (typeof value === 'bigint' ? `${value}` : value))
}
