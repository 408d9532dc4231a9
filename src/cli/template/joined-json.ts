/*
 * A template has JSON texts with values of the deployment in them, such as routes and a dashboard. They are written as
 * `Fn::Join`. To change such a text as data, each value becomes a placeholder inside its string.
 */

/** Its group matches one placeholder. No name contains these two private characters. */
export const PLACEHOLDER = /(\u{E000}[^\u{E001}]+\u{E001})/u

/** The placeholder for a `Ref` or an `Fn::GetAtt`. */
export function placeholder(value: unknown): string {
  return `\u{E000}${JSON.stringify(value).replaceAll('"', "'")}\u{E001}`
}

export function parseJoined<Content>(joined: unknown): Content {
  const [, parts] = (joined as { readonly 'Fn::Join': readonly [string, readonly unknown[]] })['Fn::Join']
  return JSON.parse(parts.map((part) => (typeof part === 'string' ? part : placeholder(part))).join(''))
}

/** The `Fn::Join` of a text with placeholders. A text without any stays as it is. */
export function joinText(text: string): unknown {
  const parts = text
    .split(PLACEHOLDER)
    .map((part, n) => (n % 2 === 0 ? part : JSON.parse(part.slice(1, -1).replaceAll("'", '"'))))
  return parts.length === 1 ? text : { 'Fn::Join': ['', parts] }
}
