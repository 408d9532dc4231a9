/** The chronological log of a run, which is printed if the run fails. */
export type Transcript = {
  /** Adds a line. If `text` is a function, it is called only when the transcript is printed. */
  readonly tell: (who: string, text: string | (() => string)) => void
  /** Registers a short, readable name for an event id. */
  readonly name: (id: string, short: string) => void
  /** Replaces the first event id in a text with its short name. */
  readonly nameOf: (text: string) => string
  readonly text: () => string
}

const LONGEST = 400

export function createTranscript(now: () => number): Transcript {
  const begun = now()
  const names = new Map<string, string>()
  const lines: { readonly at: number; readonly who: string; readonly text: string | (() => string) }[] = []
  return {
    tell: (who, text) => lines.push({ at: now(), who, text }),
    name: (id, short) => names.set(id, short),
    nameOf: (id) => id.replace(/[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}/, (uuid) => names.get(uuid) ?? uuid),
    text: () => {
      const shown = lines.slice(-LONGEST)
      const cut = lines.length > LONGEST ? `… ${lines.length - LONGEST} lines before\n` : ''
      return cut + shown.map(({ at, who, text }) => lineOf(at - begun, who, text)).join('\n')
    },
  }
}

function lineOf(ms: number, who: string, text: string | (() => string)): string {
  const time = (ms / 1000).toFixed(3).padStart(11)
  return `${time} s  ${who.padEnd(12)} ${typeof text === 'string' ? text : text()}`
}
