import { vi } from 'vitest'

/** What reaches the log: Powertools writes to standard output and error, past the console. */
export function listenToOutput(): () => Record<string, unknown>[] {
  const streams = [process.stdout, process.stderr]
  const writes = streams.map((stream) => vi.spyOn(stream, 'write').mockImplementation(() => true))
  return () => writes.flatMap(({ mock }) => mock.calls.map(([line]) => JSON.parse(String(line))))
}
