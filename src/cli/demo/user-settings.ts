import { devNull } from 'node:os'
import { VARIABLES } from '../../deployment/settings.ts'

const isSetting = (name: string): boolean =>
  /^(AWS_|DYNAMODB_OUTBOX_|POWERTOOLS_|_X_AMZN_)/i.test(name) || Object.values<string>(VARIABLES).includes(name)

/**
 * Hides the user's AWS files, and their variables for AWS and this package, from this process and its children. Even a
 * client with its own endpoint and credentials reads them, and fails on a setting such as `use_fips_endpoint`. Returns a
 * function that restores them.
 */
export function hideUserSettings(): () => void {
  const hidden = Object.entries(process.env).filter(([name]) => isSetting(name))
  const noFiles = { AWS_CONFIG_FILE: devNull, AWS_SHARED_CREDENTIALS_FILE: devNull, AWS_EC2_METADATA_DISABLED: 'true' }
  for (const [name] of hidden) delete process.env[name]
  Object.assign(process.env, noFiles)

  return () => {
    for (const name of Object.keys(noFiles)) delete process.env[name]
    Object.assign(process.env, Object.fromEntries(hidden))
  }
}
