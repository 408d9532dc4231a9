import type { LocalAwsAddress } from '../../testing/lambda/connection.ts'

/** Where a command with `--dev` asks for the local tables and queues. It needs no token, and gets no event data. */
export const DEV_SYSTEM_PATH = '/dev-system'

export type DevSystem = {
  readonly address: LocalAwsAddress
  /** The values of `--consumer`, separated by spaces. */
  readonly consumers: string
}
