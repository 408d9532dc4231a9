import type { ChildProcess } from 'node:child_process'
import type { fromIni } from '@aws-sdk/credential-provider-ini'
import { shellQuote } from '../base/words.ts'

/*
 * Why has an AWS profile given no credentials? The SDK's error does not tell. Its default provider chain replaces the
 * cause with "Could not load credentials from any providers", and names no profile for a failed `credential_process`.
 * So the cause is taken from the SDK's log, and from the process that it has started.
 *
 * The command and the output of a `credential_process` can contain secrets, so neither is ever printed.
 */

/**
 * An error whose message can be printed. It has the name of the SDK's error, by which `classifyError` knows that the
 * request was not sent.
 */
export class ProfileError extends Error {
  override readonly name = 'CredentialsProviderError'
}

/** What the SDK has logged during one attempt to load credentials. */
export type ProfileTrace = {
  /** The last `source_profile` that it has followed. */
  source?: string
  problem?: 'no credentials' | 'cycle'
}

type SdkLogger = NonNullable<NonNullable<Parameters<typeof fromIni>[0]>['logger']>

const FOLLOWS_SOURCE = /^\S+ - finding credential resolver using source_profile=\[(.*)\]$/
const NO_CREDENTIALS = /^\S+ -> Could not resolve credentials using profile/
const CYCLE = /^\S+ -> Detected a cycle/
/** Node's error for a failed process. The command and its error output follow. */
const FAILED_PROCESS = 'Command failed: '
const RENEWAL_FAILED =
  '! The AWS credentials could not be renewed, because a `credential_process` has failed. Run its command yourself to see why. The old credentials work until they expire.'

/** Creates a logger for the SDK's credential providers, which fills the current trace and passes warnings on. */
export function createProfileLogger(currentTrace: () => ProfileTrace, warn: (line: string) => void): SdkLogger {
  const debug = (line: unknown): void => {
    if (typeof line !== 'string') return

    const trace = currentTrace()
    const [, source] = FOLLOWS_SOURCE.exec(line) ?? []
    if (source !== undefined) trace.source = source
    if (NO_CREDENTIALS.test(line)) trace.problem = 'no credentials'
    if (CYCLE.test(line)) trace.problem = 'cycle'
  }

  return {
    debug,
    info: () => {},
    warn: (line) => warn(String(line).includes(FAILED_PROCESS) ? RENEWAL_FAILED : String(line)),
    error: () => {},
  }
}

/**
 * Says why a profile has given no credentials. `named` is the profile that the user has named, and `child` the
 * `credential_process` that ran. Returns undefined if no profile is known to be the cause.
 */
export function explainProfile(
  named: string | undefined,
  { source, problem }: ProfileTrace,
  child: ChildProcess | undefined,
): string | undefined {
  const selected = shellQuote(named ?? 'default')
  const list = '`aws configure list-profiles` lists yours.'

  if (child !== undefined)
    return `The \`credential_process\` of profile ${source === undefined ? selected : shellQuote(source)} ${outcomeOf(child)}. Run its command yourself to see why. Its output is not shown here, because it may contain secrets.`
  if (problem === 'cycle')
    return `The \`source_profile\` settings of profile ${selected} form a cycle. Let the last one name a profile with credentials.`
  if (problem === undefined) return undefined

  if (source !== undefined)
    return `Profile ${selected} needs the \`source_profile\` ${shellQuote(source)}, which does not exist or has no credentials. Add credentials to it, or name another profile. ${list}`
  if (named === undefined) return undefined
  return `There is no profile ${selected} with credentials. ${list} If it is listed, sign in with it or add credentials to it.`
}

function outcomeOf({ exitCode, signalCode }: ChildProcess): string {
  if (signalCode !== null) return `was ended by ${signalCode}`
  if (exitCode === 0) return 'printed invalid or expired credentials'
  return `failed with exit status ${exitCode}${exitCode === 127 ? ' (command not found)' : ''}`
}
