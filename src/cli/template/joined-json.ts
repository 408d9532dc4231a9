/*
 * The CloudFormation template embeds JSON documents, such as the routes and the dashboard. They contain values that are
 * known only at deployment, so they are `Fn::Join` expressions and not valid JSON. To parse and edit such a document,
 * this module replaces each `Ref` and `Fn::GetAtt` in it with a placeholder string.
 */

/** Captures one placeholder. Its delimiters are Unicode private-use characters, which never occur in names. */
export const PLACEHOLDER = /(\u{E000}[^\u{E001}]+\u{E001})/u

/** The placeholder for a `Ref` or an `Fn::GetAtt`. */
export function placeholder(value: unknown): string {
  return `\u{E000}${JSON.stringify(value).replaceAll('"', "'")}\u{E001}`
}

export function parseJoined<Content>(joined: unknown): Content {
  const [, parts] = (joined as { readonly 'Fn::Join': readonly [string, readonly unknown[]] })['Fn::Join']
  return JSON.parse(parts.map((part) => (typeof part === 'string' ? part : placeholder(part))).join(''))
}

/** Converts a string with placeholders into an `Fn::Join`. A string without placeholders is returned unchanged. */
export function joinText(text: string): unknown {
  const parts = text
    .split(PLACEHOLDER)
    .map((part, n) => (n % 2 === 0 ? part : JSON.parse(part.slice(1, -1).replaceAll("'", '"'))))
  return parts.length === 1 ? text : { 'Fn::Join': ['', parts] }
}
