import type { CfnResource } from 'aws-cdk-lib'
import { propertyOf } from '../src/base/errors.ts'

/**
 * Returns a resource as it will stand in its stack's template. This uses the CDK's internal `_toCloudFormation`, because
 * no public API applies the overrides.
 */
export function renderResource(resource: CfnResource): unknown {
  const template = resource.stack.resolve(Reflect.get(resource, '_toCloudFormation').call(resource))
  return Object.values(template?.Resources ?? {})[0]
}

/** Returns one of the resource's `Properties`, as it will stand in the template. */
export function settingOf(resource: CfnResource, name: string): unknown {
  return propertyOf(propertyOf(renderResource(resource), 'Properties'), name)
}
