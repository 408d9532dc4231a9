import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { devNull, tmpdir } from 'node:os'
import { join } from 'node:path'

function profileVariablesOfShell(): string[] {
  return ['AWS_PROFILE', 'AWS_DEFAULT_PROFILE'].filter((name) => process.env[name] !== undefined)
}

/**
 * Returns environment variables that stop AWS SDKs from using the developer's real profiles and credentials. The result
 * is merged over the shell's environment, so unwanted variables are set to empty strings instead of being removed.
 */
export function withoutProfiles(): Record<string, string> {
  return {
    ...Object.fromEntries(profileVariablesOfShell().map((name) => [name, ''])),
    AWS_CONFIG_FILE: devNull,
    AWS_SHARED_CREDENTIALS_FILE: devNull,
    AWS_SESSION_TOKEN: '',
    AWS_EC2_METADATA_DISABLED: 'true',
  }
}

/**
 * Creates a temporary AWS config file that defines a profile with an empty name. If the shell has `AWS_PROFILE` set,
 * the test kit overrides it with an empty string. boto3 and the AWS CLI then look for a profile named `""`, and would
 * fail without this file.
 */
export function createEmptyProfile(): { readonly env: Record<string, string>; readonly remove: () => void } {
  if (profileVariablesOfShell().length === 0) return { env: {}, remove: () => {} }
  const folder = mkdtempSync(join(tmpdir(), 'dynamodb-outbox-'))
  const file = join(folder, 'config')
  writeFileSync(file, '[profile ""]\n')
  return { env: { AWS_CONFIG_FILE: file }, remove: () => rmSync(folder, { recursive: true, force: true }) }
}
