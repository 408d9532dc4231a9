import type { ChildProcess } from 'node:child_process'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { fromIni } from '@aws-sdk/credential-provider-ini'
import { defaultProvider } from '@aws-sdk/credential-provider-node'
import { systemClock } from '../base/clock.ts'
import { findDescendants } from '../base/descendants.ts'
import { errorName, thrownMessage } from '../base/errors.ts'
import { omitUndefined } from '../base/members.ts'
import { type Io, usageError } from './io.ts'
import { createProfileLogger, explainProfile, ProfileError, type ProfileTrace } from './profile-failure.ts'

export type Credentials = ReturnType<typeof fromIni>
type ProviderOptions = NonNullable<Parameters<typeof fromIni>[0]>
type RoleAssumer = NonNullable<ProviderOptions['roleAssumer']>

/** The SDK renews credentials this long before they expire, in ms. */
const RENEW_MS = 300_000

/**
 * Creates one cached credential provider for all AWS clients, so that the CLI prompts for an MFA code only once.
 * `clientConfig` configures the STS and SSO clients.
 */
export function createCredentials(io: Io, profile: string | undefined, clientConfig: object): Credentials {
  let trace: ProfileTrace = {}
  const logger = createProfileLogger(
    () => trace,
    (line) => io.err(`${line}\n`),
  )
  const options = withMfaPrompt(io, { ...omitUndefined({ profile }), clientConfig, logger })
  // If the user names a profile, read only that profile (`fromIni`). With a misspelled name, the default provider chain
  // would silently fall back to the machine's IAM role.
  const provide = profile === undefined ? defaultProvider(options) : fromIni(options)

  let current: ReturnType<Credentials> | undefined
  let renewAt = Number.POSITIVE_INFINITY
  const load: Credentials = async (caller) => {
    renewAt = Number.POSITIVE_INFINITY
    trace = {}
    const children: ChildProcess[] = []

    try {
      const credentials = await withoutOrphans(children, () => provide(caller as never))
      renewAt = (credentials.expiration?.getTime() ?? renewAt) - RENEW_MS
      return credentials
    } catch (error) {
      // If AWS rejects the MFA code, leave the rejected promise cached in `current`. Otherwise every later request
      // would prompt for a code again.
      if (/MultiFactorAuthentication/.test(thrownMessage(error)))
        throw usageError('AWS has refused the MFA code. Wait for the next one, then repeat the command.')
      if (errorName(error) !== 'UsageError' || 'code' in Object(error)) current = undefined
      if (errorName(error) !== 'CredentialsProviderError') throw error

      const cause = explainProfile(profile ?? (process.env['AWS_PROFILE'] || undefined), trace, children[0])
      throw cause === undefined ? error : new ProfileError(cause)
    }
  }

  return (caller) => {
    if (current === undefined || systemClock.now() >= renewAt) current = load(caller)
    return current
  }
}

/**
 * Stops a `credential_process` that still runs when the CLI exits. The SDK does not return the process that it starts,
 * but Node announces each new one on a diagnostics channel. They are added to `children`.
 */
async function withoutOrphans<Value>(children: ChildProcess[], load: () => Promise<Value>): Promise<Value> {
  const add = (message: unknown): void => void children.push((message as { readonly process: ChildProcess }).process)
  const stop = (): void => {
    // Each child is a shell, which may have started the command as a process of its own.
    for (const child of children) {
      findDescendants(child).kill('SIGTERM')
      child.kill()
    }
  }

  subscribe('child_process', add)
  process.once('exit', stop)
  try {
    return await load()
  } finally {
    unsubscribe('child_process', add)
    process.off('exit', stop)
  }
}

/**
 * Prompts for the MFA code only once the source profile has given its credentials.
 *
 * The SDK starts to load that profile, calls `mfaCodeProvider`, and only then awaits the profile. A failure during a
 * prompt there would be an unhandled rejection, for which Node prints the output of a `credential_process` and exits.
 * So `mfaCodeProvider` returns at once, and the prompt comes just before `AssumeRole`. The SDK stores its function for
 * that call in `roleAssumer`, where the setter wraps it. A middleware could not prompt, because the request's timeout
 * would already be running.
 */
function withMfaPrompt(io: Io, options: ProviderOptions): ProviderOptions {
  let assumeWithCode: RoleAssumer | undefined
  const set = (assume: RoleAssumer): void => {
    assumeWithCode = async (source, request) => {
      const { SerialNumber: serial } = request
      return assume(source, serial === undefined ? request : { ...request, TokenCode: await askForCode(io, serial) })
    }
  }

  const mfaCodeProvider = async (): Promise<string> => ''
  return Object.defineProperty({ ...options, mfaCodeProvider }, 'roleAssumer', { get: () => assumeWithCode, set })
}

async function askForCode({ ask }: Io, serial: string): Promise<string> {
  if (ask === undefined)
    throw usageError(
      'Your AWS profile needs an MFA code, and there is no terminal to ask for it. Run the command in a terminal, or give it temporary credentials, as `aws configure export-credentials` prints them. They count only after `unset AWS_PROFILE`, and without --profile.',
    )

  const code = (await ask(`MFA code for ${serial}: `)).replace(/\s/g, '')
  if (!/^\d{6}$/.test(code)) throw usageError('An MFA code has six digits. Repeat the command.')
  return code
}
