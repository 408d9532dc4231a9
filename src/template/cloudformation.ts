/* The parts of a CloudFormation template that the `template` command and its edits read or change. */

/** The key in a template's `Metadata` that names the file of `--edit`. */
export const EDITED_BY = 'DynamodbOutboxEdit'
/** Security settings that only an edit writes. */
export const SECURITY_SETTINGS = [
  'PermissionsBoundary',
  'VpcConfig',
  'KmsKeyArn',
  'KmsKeyId',
  'KmsMasterKeyId',
  'KMSMasterKeyId',
]

export type Resource = {
  Type: string
  Properties: Record<string, unknown>
  DependsOn?: readonly string[]
  DeletionPolicy?: string
  UpdateReplacePolicy?: string
  Condition?: string
  Metadata?: object
}
export type Output = { readonly Description: string; readonly Value: unknown; readonly Export?: unknown }

/** A CloudFormation template, as the file of `--edit` gets it. @opaque */
export type Template = {
  Description: string
  Metadata?: Record<string, unknown>
  Parameters: Record<string, object>
  Conditions?: Record<string, object>
  Resources: Record<string, Resource>
  Outputs: Record<string, Output>
}
