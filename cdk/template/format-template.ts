/** CloudFormation's size limit for an inline template body. A larger template must be uploaded to S3. */
export const MAX_BODY_BYTES = 51_200

const RESOURCE_DEPTH = 2
const PROPERTY_DEPTH = 4

/**
 * Formats a CloudFormation template as JSON. Each property of a resource is on one line, which keeps the file small.
 * If only its whitespace makes the template too large to deploy without S3, the indentation is left out. If that is not
 * enough, each resource gets a single line.
 */
export function formatTemplate(template: unknown): string {
  const indented = `${format(template, PROPERTY_DEPTH)}\n`
  const flat = [indented, `${format(template, RESOURCE_DEPTH)}\n`].map((text) => text.replace(/^ +/gm, ''))
  return [indented, ...flat].find(fitsInline) ?? indented
}

const fitsInline = (text: string): boolean => Buffer.byteLength(text) <= MAX_BODY_BYTES

/** Gives each value at `depth` one line. */
function format(value: unknown, depth: number, indent = ''): string {
  if (indent.length === depth || typeof value !== 'object' || value === null || Array.isArray(value))
    return JSON.stringify(value)
  const lines = Object.entries(value).map(
    ([name, member]) => `${indent} ${JSON.stringify(name)}: ${format(member, depth, `${indent} `)}`,
  )
  return `{\n${lines.join(',\n')}\n${indent}}`
}
