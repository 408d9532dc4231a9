import type { Answer, AwsRequest } from './proxy.ts'

type Passage = {
  readonly request: AwsRequest
  /** Undefined: the connection broke. */
  readonly answer: Answer | undefined
  /** What happened to it on the way. */
  readonly marks: readonly string[]
  /** ms of the clock. */
  readonly from: number
  readonly to: number
}

/** Remembers every request, so that a lost event can be traced. */
export function createTrace(start: number) {
  /** Stored as bytes. As text, each line would keep the whole body in memory. */
  const lines: Buffer[] = []
  const seconds = (at: number): string => `${((at - start) / 1000).toFixed(2)}s`
  return {
    note: ({ request, answer, marks, from, to }: Passage): void => {
      const { process, n, label, body } = request
      const faults = marks.length === 0 ? '' : ` [${marks.join('; ')}]`
      const end = answer === undefined ? 'no answer' : `${answer.status}${errorIn(answer)}: ${namesIn(answer.body)}`
      const times = `${seconds(from)}–${seconds(to)}`
      lines.push(Buffer.from(`${times} ${process} ${n} ${label}${faults} ${namesIn(body)} → ${end}`))
    },
    /** The lines that contain one of these names: the id of an event, or the `pk sk` of a row. */
    linesWith: (names: readonly string[]): readonly string[] =>
      lines.filter((line) => names.some((name) => line.includes(name))).map(String),
  }
}

function errorIn({ status, body }: Answer): string {
  const text = status === 200 ? '' : body.toString('latin1', 0, 1000)
  return [/#\w+/, /\[[^\]]*\]/].map((part) => part.exec(text)?.[0] ?? '').join('')
}

/** Enough for a batch of 25 ledger writes, each with an event id and two fencing tokens. */
const MAX_NAMES = 100

/** Keys of rows as `pk sk`, partition keys, ids of events, and fencing tokens. */
function namesIn(body: Buffer): string {
  const text = body.toString('latin1')
  const names = [
    /"pk":\{"S":"([^"]+)"\},"sk":\{"S":"([^"]+)"\}/g,
    /\{"S":"([KG]#[^"]+|[0-9a-f]{64})"\},\{"S":"([^"]+)"\}/g,
    /":pk":\{"S":"([^"]+)"\}/g,
    /\b([0-9a-f]{64}|[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})\b/g,
  ].flatMap((form) => [...text.matchAll(form)].map(([, ...parts]) => parts.join(' ')))
  return [...new Set(names)].slice(0, MAX_NAMES).join(', ')
}
