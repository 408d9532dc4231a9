/** The error of an emulator for an operation that it does not support. */
export const UNKNOWN_OPERATION = 'UnknownOperationException'

export function explainUnknownOperation(feature: string): string {
  return `The endpoint seems to be an emulator that does not support ${feature}, such as dynalite. Use dynoxide, which the test kit and \`dev\` start by default.`
}
