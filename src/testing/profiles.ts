import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { devNull, tmpdir } from 'node:os'
import { join } from 'node:path'

function profileVariablesOfShell(): string[] {
  return ['AWS_PROFILE', 'AWS_DEFAULT_PROFILE'].filter((name) => process.env[name] !== undefined)
}

/**
 * Variables that keep every AWS SDK away from the account that the shell is signed in to. They are added to those of the
 * shell, so a variable cannot be removed, only emptied.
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
 * boto3 and the AWS CLI take an empty `AWS_PROFILE` for the name of a profile, and stop if there is none of this name.
 * So if the variable had to be emptied, this creates a file with that profile.
 */
export function createEmptyProfile(): { readonly env: Record<string, string>; readonly remove: () => void } {
  if (profileVariablesOfShell().length === 0) return { env: {}, remove: () => {} }
  const folder = mkdtempSync(join(tmpdir(), 'dynamodb-outbox-'))
  const file = join(folder, 'config')
  writeFileSync(file, '[profile ""]\n')
  return { env: { AWS_CONFIG_FILE: file }, remove: () => rmSync(folder, { recursive: true, force: true }) }
}
