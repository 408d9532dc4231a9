import { useRef } from 'preact/hooks'
import { messagesIn } from '../../../ops/status/status-facts.ts'
import type { ApiResponses } from '../../views/api.ts'
import { Time } from '../parts.tsx'
import { totalsOf } from '../status.ts'

/** Shows how many events are in each state. */
export function Figures({ status }: { readonly status: ApiResponses['status'] }) {
  const { pending, waiting, workers, consumers, sweepers, dead, paused } = status
  const totals = totalsOf(status)
  const queued = messagesIn(consumers.map(({ queue }) => queue))

  return (
    <>
      <div class="figures">
        <Figure name="pending" count={pending.count} more={pending.capped} />
        {workers.map(({ source, count, capped }) => (
          <Figure key={source} name={`pending for workers of ${source}`} count={count} more={capped} />
        ))}
        <Figure name="in queues" count={consumers.some(({ queue }) => queue.unread) ? undefined : queued} />
        <Figure name="retrying" count={totals.retrying} bad />
        <Figure
          name="waiting"
          count={totals.waiting + (paused?.total.count ?? 0)}
          more={paused?.total.bound === 'at-least' || status.planned?.some(({ capped }) => capped)}
          fewer={paused?.total.bound === 'at-most'}
        />
        <Figure name="dead" count={totals.dead} more={dead.capped} bad />
        <Figure name="parked" count={totals.parked} bad />
        <Figure name="scheduled" count={waiting.count} more={waiting.capped} />
      </div>
      <p class="note">
        {pending.oldestMs !== undefined && (
          <span>
            The oldest pending event was written <Time at={status.at - pending.oldestMs} />.{' '}
          </span>
        )}
        {sweepers.map(({ region, at }) => (
          <span key={region}>
            The sweeper in {region} ran <Time at={at} />.{' '}
          </span>
        ))}
      </p>
    </>
  )
}

type FigureProps = {
  readonly name: string
  readonly count: number | undefined
  /** Whether there are more than `count`. */
  readonly more?: boolean | undefined
  /** Whether there may be fewer than `count`. */
  readonly fewer?: boolean
  readonly bad?: boolean
}

function Figure({ name, count, more, fewer, bad }: FigureProps) {
  const rate = useRate(count)
  return (
    <div class={bad && count ? 'figure bad' : 'figure'}>
      <b>
        {fewer && !more && '≤ '}
        {count?.toLocaleString('en') ?? '?'}
        {more && '+'}
      </b>{' '}
      {rate !== 0 && <small> {`${rate > 0 ? '+' : '−'}${Math.abs(rate).toLocaleString('en')}/min`}</small>}
      <div>{name}</div>
    </div>
  )
}

const RATE_MS = 60_000

/** How much a number has changed in the last minute. */
function useRate(count: number | undefined): number {
  const seen = useRef<{ readonly at: number; readonly count: number }[]>([])
  if (count === undefined) return 0
  const now = Date.now()
  seen.current = [...seen.current.filter(({ at }) => now - at < RATE_MS), { at: now, count }]
  return count - (seen.current[0]?.count ?? count)
}
