import type { Resource, Template } from '../../template/cloudformation.ts'

/**
 * CloudFormation needs a value for each parameter, even if SAM has replaced all its uses. S3 reserves the prefix
 * `amzn-s3-demo-`. With a bucket that someone can own, a forgotten parameter would deploy a stranger's code.
 */
const DEFAULTS = { CodeBucket: 'amzn-s3-demo-set-codebucket', CodeFolder: 'unset' } as const

/**
 * Returns the template with metadata that tells the SAM CLI to upload `archives` from the template's folder.
 *
 * SAM then ignores `CodeBucket`, and fails unless it has these files and a bucket of its own. So only a template whose
 * parent stack asks for the upload may get the metadata: see `find-parent.ts`.
 */
export function withLocalCode(template: Template, archives: readonly string[]): Template {
  const local = structuredClone(template)
  for (const [name, Default] of Object.entries(DEFAULTS))
    local.Parameters[name] = { ...local.Parameters[name], Default: Object(local.Parameters[name]).Default ?? Default }

  for (const resource of Object.values(local.Resources)) {
    const property = resource.Type === 'AWS::Lambda::LayerVersion' ? 'Content' : 'Code'
    const location = JSON.stringify(resource.Properties?.[property] ?? {})
    const archive = archives.find((name) => location.includes(JSON.stringify(name)))
    if (archive !== undefined)
      resource.Metadata = { ...resource.Metadata, 'aws:asset:path': archive, 'aws:asset:property': property }
  }

  return local
}

/** Warns if a result of `withLocalCode` has a function whose code still comes from `CodeBucket`. */
export function describeMissingCode({ Resources }: Template): readonly string[] {
  const needsBucket = ({ Properties, Metadata }: Resource): boolean =>
    Object(Properties?.['Code']).S3Bucket?.Ref === 'CodeBucket' && !Object(Metadata)['aws:asset:path']
  if (!Object.values(Resources).some(needsBucket)) return []
  return [
    'SAM does not upload the code of consumers. Add --own-functions, or upload their zip files and pass CodeBucket and CodeFolder. Otherwise the deployment fails.',
  ]
}
