import { invalidSetting } from '../base/options.ts'

/** Values that say what they do. Releases took any value, and programs pass these from their environment. */
const ON = /^\s*(true|yes|y|on|1)\s*$/i

/** Throws `INVALID_SETTING` for a value such as `'false'`, which would turn the option on. */
export function checkSwitches<Options extends object>(
  options: Options,
  names: readonly (keyof Options & string)[],
): void {
  for (const name of names)
    if (options[name] && !ON.test(String(options[name]))) throw invalidSetting(name, 'must be true or false')
}
