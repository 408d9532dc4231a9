import { invalidSetting } from '../base/options.ts'

/*
 * Earlier releases accepted any value for a boolean option, so callers may pass strings from environment variables or
 * command-line arguments.
 */

const ON = /^(true|yes|y|on|1)$/
const OFF = /(^|=)(false|no|n|off|0|disabled?)$|^--no-/
/**
 * The boolean options that cannot drop or repeat events if they are enabled by mistake. For these options, an unclear
 * value such as `'maybe'` is accepted, and means true.
 */
const HARMLESS: readonly string[] = ['dryRun', 'data', 'listEvents', 'scanLedgers']

/**
 * Validates boolean options, which callers may pass as strings. Throws `INVALID_SETTING` for a string such as
 * `'false'`, which JavaScript would treat as true. Options that can drop or repeat events are checked more strictly: a
 * truthy value must clearly mean true, such as `'yes'` or the option's own flag (`'--with-events'`).
 */
export function checkBooleans<Options extends object>(
  options: Options,
  names: readonly (keyof Options & string)[],
): void {
  for (const name of names)
    if (options[name] && !meansOn(name, options[name])) throw invalidSetting(name, 'must be true or false')
}

function meansOn(name: string, value: unknown): boolean {
  if (HARMLESS.includes(name)) return typeof value !== 'string' || !OFF.test(value.trim().toLowerCase())
  const text = String(value).trim().toLowerCase()
  const [flag = '', setting = 'true'] = text.split('=')
  return ON.test(text) || (flag.replaceAll('-', '') === name.toLowerCase() && ON.test(setting))
}
