/**
 * The reason of a failure without ids, numbers, quoted names and addresses. So a thousand dead letters with one cause
 * are one group. HTTP statuses (400–599) stay, because they show different causes.
 */
export function failureKind(reason: string): string {
  return reason
    .replace(/(["'`]).*?\1/g, '…')
    .replace(/\S+@\S+/g, '…')
    .replace(/[\w:./#-]*\d[\w:./#-]*/g, (word, at: number, text: string) =>
      /^[45]\d\d[.:]?$/.test(word) && SAYS_STATUS.test(text.slice(0, at)) ? word : '#',
    )
    .trim()
}

/**
 * Text before an HTTP status: nothing, punctuation or a word like these. So the number in "order 450" is not a status.
 */
const SAYS_STATUS =
  /(?:^|[:(=,]|\b(?:http|https|status|code|answer|answered|returned|response|responded|with|got))\s*$/i
