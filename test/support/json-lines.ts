/** Parses the output of `--ndjson`. */
export function jsonLines<Line = unknown>(out: string): Line[] {
  return out.match(/[^\n]+/g)?.map((line) => JSON.parse(line)) ?? []
}
