import { Stack } from 'aws-cdk-lib'
import { invalidSetting } from '../src/base/options.ts'

/**
 * The constructs require `aws-cdk-lib` 2.200 or newer. The package's other entry points work with any installed CDK
 * version.
 */
const OLDEST_MINOR = 200

/**
 * Throws `INVALID_SETTING` if the loaded `aws-cdk-lib` is too old, because an old CDK would silently omit the props
 * that it does not know.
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
