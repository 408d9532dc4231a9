import { invalidSetting } from './options.ts'

const SHORT_NAME = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/

/** Matches a handler's full name, in the form `consumer/handler`. */
export const HANDLER_NAME_PATTERN = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}\/[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/

/** The name of a consumer, handler or worker: 1–64 letters, digits, `.`, `_` and `-`, starting with a letter or digit. */
export function checkShortName(path: string, name: string): string {
  if (typeof name === 'string' && SHORT_NAME.test(name)) return name
  throw invalidSetting(path, 'must be 1–64 letters, digits, ".", "_" and "-", starting with a letter or digit')
}
