/** The longest reason that an operator can give for an action. Also used in the browser. */
export const MAX_REASON_BYTES = 128
