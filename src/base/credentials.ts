/**
 * Matches the names of properties to redact in logs. An HTTP client's response object also contains the request,
 * including its credentials.
 */
export const CREDENTIAL: RegExp = /^auth$|authorization|cookie|api[-_]?key|password|secret|token$/i
/** More names under which an error or a URL's query has credentials. */
const SECRET = /(?:credentials?|pass(?:wd|phrase)|^pass|pwd|jwt|bearer|signature|^sig|(?:access|private)[-_]?key)$/i
/** Names that stand for a credential only in a URL's query. */
const QUERY_KEY = /^(?:app|auth|subscription)?[-_]?key$/i

export const isCredential = (name: string): boolean => CREDENTIAL.test(name) || SECRET.test(name)

/** A query parameter, without the punctuation or markup that follows a URL in a text. */
const PARAMETER = /[?&][^\s&#"<>]*[^\s&#"<>'`.,:;)}\\…]/g
/** A parameter's name. The closing bracket of a nested name, such as `auth[token]`, is not captured. */
const NAME = /[?&;]([\w.%[\]-]+?)(?:\]|%5D)?=(?=.)/gi

/**
 * Hides the user and password of each URL in a text, and the credentials in its query. got and ky put the request's URL
 * into their error messages. Takes linear time, and a second call changes nothing.
 */
export function redactUrls(text: string): string {
  return text.replace(/:\/\/[^\s/?#"]+@/g, '://[hidden]@').replace(PARAMETER, hideInParameter)
}

/** A parameter can contain several names, because its value can be another URL: `?next=/pay?token=…`. */
function hideInParameter(parameter: string): string {
  for (const { 0: start, 1: name = '', index } of parameter.matchAll(NAME))
    if (QUERY_KEY.test(name) || isCredential(name)) return `${parameter.slice(0, index)}${start}[hidden]`
  return parameter
}
