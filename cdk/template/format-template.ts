/** CloudFormation's size limit for an inline template body. A larger template must be uploaded to S3. */
export const MAX_BODY_BYTES = 51_200

/**
 * Formats a CloudFormation template as JSON. Each property of a resource is on one line, which keeps the file small.
 * Leaves out the indentation if only that would make the template too large to deploy without S3.
 */
export function formatTemplate(template: unknown): string {
  const indented = `${format(template, '')}\n`
  const flat = indented.replace(/^ +/gm, '')
  return !fitsInline(indented) && fitsInline(flat) ? flat : indented
}

const fitsInline = (text: string): boolean => Buffer.byteLength(text) <= MAX_BODY_BYTES

function format(value: unknown, indent: string): string {
  if (indent.length === 4 || typeof value !== 'object' || value === null || Array.isArray(value))
    return JSON.stringify(value)
  const lines = Object.entries(value).map(
    ([name, member]) => `${indent} ${JSON.stringify(name)}: ${format(member, `${indent} `)}`,
  )
  return `{\n${lines.join(',\n')}\n${indent}}`
}
