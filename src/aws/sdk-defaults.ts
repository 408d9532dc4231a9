import { existsSync } from 'node:fs'
import { homedir } from 'node:os'

/** The AWS SDK's default values for these settings, which apply if no environment variable or config file sets them. */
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

/**
 * Matches the environment variables that override a setting in `DEFAULTS`, or that point to a config file that could.
 */
const SETS_ONE = /^AWS_(ACCOUNT_ID_E|AUTH|BEARER|CONFIG|DEFAULTS|DISABLE|RETRY|SDK_UA|SHARED|USE)/

/**
 * On Lambda, returns the SDK's defaults as explicit client settings, so that the SDK does not have to look them up.
 * Each unsuccessful lookup creates four Error objects, which slows down a cold start. Returns an empty object if an
 * environment variable or a config file may override one of the settings.
 */
export function sdkDefaults(): Partial<typeof DEFAULTS> {
  const { env } = process
  if (!env['AWS_LAMBDA_FUNCTION_NAME'] || Object.keys(env).some((name) => SETS_ONE.test(name))) return {}

  try {
    return existsSync(`${env['HOME'] || homedir()}/.aws`) ? {} : DEFAULTS
  } catch {
    // `homedir()` throws if the operating system user has no home directory.
    return {}
  }
}
