import { DueTime } from './parts.tsx'
import { useAbsent, usePauses } from './status.ts'

type NextRunProps = { readonly handler: string; readonly at: number | undefined; readonly what?: string }

/** Says when a handler runs an event next. The stored time does not hold if an operator's pause lasts beyond it. */
export function NextRun({ handler, at, what = '' }: NextRunProps) {
  const ends = usePauses(handler).flatMap(({ operator }) => (operator ? (operator.until ?? Infinity) : []))
  if (useAbsent(handler) && at !== undefined) return <small>its handler is gone</small>
  if (at !== undefined && ends.some((end) => end > at)) return <small>{what} waits for the pause to end</small>
  return <DueTime at={at} what={what} />
}
