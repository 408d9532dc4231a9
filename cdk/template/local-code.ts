/**
 * The metadata that tells the SAM CLI to upload a zip file from the template's folder, and to put its location into
 * `property`. CloudFormation ignores it, so other tools still use the parameters `CodeBucket` and `CodeFolder`.
 */
export function localCode(property: 'Code' | 'Content', file: string): Record<string, string> {
  return { 'aws:asset:path': file, 'aws:asset:property': property }
}
