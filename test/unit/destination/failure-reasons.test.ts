import { expect, it } from 'vitest'
import { isMisconfigured } from '../../../src/destination/failure-reasons.ts'

it.each([
  'AccessDenied',
  'AccessDeniedException',
  'AuthorizationError',
  'NotAuthorizedForSourceException',
  'NotFound',
  'QueueDoesNotExist',
  'NonExistentQueue',
  'KmsDisabled',
  'Disabled',
  'KMS.DisabledException',
  'KMSInvalidState',
  'KMSEncryptionException',
  'event bus shop could not be checked: ResourceNotFoundException',
])('%s lasts until somebody fixes the deployment', (reason) => {
  expect(isMisconfigured(reason)).toBe(true)
})

it.each([
  'TimeoutError',
  'InternalError',
  'ServiceUnavailable',
  'ThrottlingException',
  'KmsThrottled',
  'KMSThrottling',
  'KMS.ThrottlingException',
  'ENOTFOUND',
  'SomethingNew',
  'event bus Authorizations could not be checked: InternalException',
])('%s may pass', (reason) => {
  expect(isMisconfigured(reason)).toBe(false)
})
