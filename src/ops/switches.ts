import { invalidSetting } from '../base/options.ts'

/** Values that say what they do. Releases took any value, and programs pass these from their environment. */
const PLAIN: readonly unknown[] = [true, false, undefined, null, '', 0, 1, '1', 'true', 'yes']

/** Throws `INVALID_SETTING` for a value such as `'false'`, which would turn the option on. */
export function checkSwitches<Options extends object>(
  options: Options,
  names: readonly (keyof Options & string)[],
): void {
  for (const name of names) if (!PLAIN.includes(options[name])) throw invalidSetting(name, 'must be true or false')
}
