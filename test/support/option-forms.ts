import { expect } from 'vitest'

type Form = <Options extends object>(options: Options) => Options

/** An instance of a class whose getters and methods read a private field. The class also has members of its own. */
export const asInstance: Form = (options) => {
  class Options {
    readonly #values = options
    static valuesOf = (instance: Options): object => instance.#values
    describe(): string {
      return 'a method that is not an option'
    }
    get unrelated(): never {
      return expect.fail('a getter that is not an option was read')
    }
  }

  for (const [name, value] of Object.entries(options)) {
    function get(this: Options): unknown {
      return Reflect.get(Options.valuesOf(this), name)
    }
    function method(this: Options, ...args: unknown[]): unknown {
      return Reflect.apply(get.call(this) as () => unknown, undefined, args)
    }
    Object.defineProperty(Options.prototype, name, typeof value === 'function' ? { value: method } : { get })
  }
  return new Options() as never
}

/** The ways to pass options that a spread does not copy. */
export const OPTION_FORMS: readonly (readonly [string, Form])[] = [
  ['getters and methods of a class', asInstance],
  ['inherited defaults', (options) => Object.create({ ...options, unrelated: true })],
]
