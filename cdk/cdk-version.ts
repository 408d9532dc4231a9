import { Stack } from 'aws-cdk-lib'
import { invalidSetting } from '../src/base/options.ts'

const OLDEST_MINOR = 278

/**
 * Throws `INVALID_SETTING` if the loaded `aws-cdk-lib` is too old, because an old CDK would silently omit the props
 * that it does not know. pnpm and Yarn only warn of a peer dependency's version.
 */
export function checkCdkVersion(): void {
  // Read the version from the jsii metadata on a CDK class, which is available even in a bundled app.
  const version: string = Reflect.get(Stack, Symbol.for('jsii.rtti'))?.version ?? ''
  const [major, minor = 0] = version.split('.').map(Number)
  if (major === 2 && minor < OLDEST_MINOR)
    throw invalidSetting(
      'aws-cdk-lib',
      `must be 2.${OLDEST_MINOR}.0 or newer for dynamodb-outbox/cdk, but ${version} is installed. Run npm install aws-cdk-lib@latest`,
    )
}
