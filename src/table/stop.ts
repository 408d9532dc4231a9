import { parseStop, type Stop } from '../base/stop-reason.ts'

/** Returns the attribute `stop` of a worker's dead row. */
export function encodeStop({ finished }: Stop, redrives: number): string {
  return JSON.stringify({ finished, round: redrives })
}

/** Returns undefined if the row has no stop, or was redriven since. */
export function decodeStop(stored: string | undefined, redrives: number): Stop | undefined {
  try {
    return stored === undefined ? undefined : parseStop(JSON.parse(stored), redrives)
  } catch {
    return undefined
  }
}
