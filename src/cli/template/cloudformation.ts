/* The parts of a CloudFormation template that the `template` command reads or changes. */

export type Resource = {
  Type: string
  Properties: Record<string, unknown>
  DependsOn?: readonly string[]
  Metadata?: object
}
export type Output = { readonly Description: string; readonly Value: unknown; readonly Export?: unknown }

export type Template = {
  Description: string
  Parameters: Record<string, object>
  Conditions?: Record<string, object>
  Resources: Record<string, Resource>
  Outputs: Record<string, Output>
}
