import { Stack } from 'aws-cdk-lib'
import { invalidSetting } from '../src/base/options.ts'

/** The constructs need this minor version of CDK 2. Any version may be installed beside the other entries. */
const OLDEST_MINOR = 200

/** Throws `INVALID_SETTING` if the loaded `aws-cdk-lib` is too old. It would leave out settings that it does not know. */
export function checkCdkVersion(): void {
  // Each class of the CDK carries the version of its library, also in a bundled app.
  const version: string = Reflect.get(Stack, Symbol.for('jsii.rtti'))?.version ?? ''
  const [major, minor = 0] = version.split('.').map(Number)
  if (major === 2 && minor < OLDEST_MINOR)
    throw invalidSetting(
      'aws-cdk-lib',
      `must be 2.${OLDEST_MINOR}.0 or newer for dynamodb-outbox/cdk, but ${version} is installed. Run npm install aws-cdk-lib@latest`,
    )
}
