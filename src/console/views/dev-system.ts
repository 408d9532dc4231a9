import type { LocalAwsAddress } from '../../testing/lambda/connection.ts'

/** Where a command with `--dev` asks for the local tables and queues. It needs no token, and gets no event data. */
export const DEV_SYSTEM_PATH = '/dev-system'

export type DevSystem = {
  readonly address: LocalAwsAddress
  /** The values of `--consumer`, separated by spaces. */
  readonly consumers: string
}

/** Where `verify` asks for the paths of the files that do not load. It needs no token, and gets no error text. */
export const UNLOADED_PATH = '/dev-unloaded'

export const WAITS_FOR_CODE = 'Nothing was checked, because events that wait for your code would look lost.'
