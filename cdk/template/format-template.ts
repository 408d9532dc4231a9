/** CloudFormation's size limit for an inline template body. A larger template must be uploaded to S3. */
export const MAX_BODY_BYTES = 51_200

/**
 * Formats a CloudFormation template as JSON. Each property of a resource is on one line, which keeps the file small.
 */
export function formatTemplate(template: unknown): string {
  return `${format(template, '')}\n`
}

function format(value: unknown, indent: string): string {
  if (indent.length === 4 || typeof value !== 'object' || value === null || Array.isArray(value))
    return JSON.stringify(value)
  const lines = Object.entries(value).map(
    ([name, member]) => `${indent} ${JSON.stringify(name)}: ${format(member, `${indent} `)}`,
  )
  return `{\n${lines.join(',\n')}\n${indent}}`
}
