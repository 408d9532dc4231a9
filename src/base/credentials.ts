/**
 * Matches the names of properties to redact in logs. An HTTP client's response object also contains the request,
 * including its credentials.
 */
const CREDENTIAL = /^auth$|authorization|cookie|api[-_]?key|password|secret|token$/i
/** More names of credentials, which count only at the end of a name. */
const SECRET = /(?:credentials?|pass(?:wd|phrase)|^pass|pwd|jwt|bearer|signature|^sig|(?:access|private)[-_]?key)$/i
/** Names that stand for a credential only in a URL's query. */
const QUERY_KEY = /^(?:app|auth|subscription)?[-_]?key$/i

export const isCredential = (name: string): boolean => CREDENTIAL.test(name) || SECRET.test(name)

/** A query parameter, without the punctuation or markup that follows a URL in a text. */
const PARAMETER = /[?&][^\s&#"<>]*[^\s&#"<>'`.,:;)}\\…]/g
/** A parameter's name. The closing bracket of a nested name, such as `auth[token]`, is not captured. */
const NAME = /[?&;]([\w.%[\]-]+?)(?:\]|%5D)?=(?=.)/gi
/** The URL in the message of Node's `fetch`. */
const UNPARSED_URL = /(?<=Failed to parse URL from ) *\S+/g
/**
 * The user and password of an invalid URL. Both the password and the path can contain `@`. So the password ends at the
 * first `@` that precedes a host with a dot or a port, and otherwise at the last one.
 */
const UNESCAPED_LOGIN = /^([^/]*\/\/)[^/?#:[]*:(?:.*?@(?=[\w-]+[.:][\w.:-]+(?:[/?#]|$))|.*@)/

/**
 * Hides the user and password of each URL in a text, and the credentials in its query. got and ky put the request's URL
 * into their error messages. Takes linear time, and a second call changes nothing.
 */
export function redactUrls(text: string): string {
  return text
    .replace(UNPARSED_URL, hideUnescapedLogin)
    .replace(/:\/\/[^\s/?#"]+@/g, '://[hidden]@')
    .replace(PARAMETER, hideInParameter)
}

/**
 * Hides the user and password of a URL that Node could not parse, perhaps because its password has an unescaped `#`, `/`
 * or `?`. In a valid URL, this could hide the host and a part of the path.
 */
export function hideUnescapedLogin(url: string): string {
  return url.replace(UNESCAPED_LOGIN, '$1[hidden]@')
}

/** A parameter can contain several names, because its value can be another URL: `?next=/pay?token=…`. */
function hideInParameter(parameter: string): string {
  for (const { 0: start, 1: name = '', index } of parameter.matchAll(NAME))
    if (QUERY_KEY.test(name) || isCredential(name)) return `${parameter.slice(0, index)}${start}[hidden]`
  return parameter
}
