import { existsSync } from 'node:fs'
import { homedir } from 'node:os'

/** What the SDK takes for these settings if it finds them neither in a variable nor in a file. */
const DEFAULTS = {
  accountIdEndpointMode: 'preferred',
  authSchemePreference: [] as string[],
  defaultsMode: 'legacy',
  disableClockSkewCorrection: false,
  retryMode: 'standard',
  useDualstackEndpoint: false,
  useFipsEndpoint: false,
  userAgentAppId: async () => undefined,
} as const

/** The variables that set one of them, or name a file that can. */
const SETS_ONE = /^AWS_(ACCOUNT_ID_E|AUTH|BEARER|CONFIG|DEFAULTS|DISABLE|RETRY|SDK_UA|SHARED|USE)/

/**
 * Saves a client on Lambda the search for settings that no one has set. Each search creates four errors, which delays a
 * cold start. Empty if a variable or a file may set one of them.
 */
export function sdkDefaults(): Partial<typeof DEFAULTS> {
  const { env } = process
  if (!env['AWS_LAMBDA_FUNCTION_NAME'] || Object.keys(env).some((name) => SETS_ONE.test(name))) return {}
  try {
    return existsSync(`${env['HOME'] || homedir()}/.aws`) ? {} : DEFAULTS
  } catch {
    // The user of the process has no home directory.
    return {}
  }
}
