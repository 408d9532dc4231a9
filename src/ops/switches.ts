import { invalidSetting } from '../base/options.ts'

/*
 * Earlier releases accepted any value for a boolean option, so callers may pass strings from environment variables or
 * command-line arguments.
 */

const ON = /^(true|yes|y|on|1)$/
const OFF = /(^|=)(false|no|n|off|0|disabled?)$|^--no-/
/**
 * Boolean options that cannot drop or repeat events if enabled by mistake. An unclear value such as `'maybe'` is
 * accepted for them, and means on.
 */
const HARMLESS: readonly string[] = ['dryRun', 'data', 'listEvents', 'scanLedgers']

/**
 * Validates boolean options. Throws `INVALID_SETTING` for a truthy string that means off, such as `'false'`. An option
 * that can drop or repeat events is stricter: its value must clearly mean on, such as `'yes'` or its own flag name
 * (`'--with-events'`).
 */
export function checkSwitches<Options extends object>(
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
