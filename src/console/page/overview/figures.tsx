import { useRef } from 'preact/hooks'
import type { ApiResponses } from '../../views/api.ts'
import { type Figure, figuresOf } from '../../views/figures.ts'
import { Time } from '../parts.tsx'

/** Shows how many events are in each state. */
export function Figures({ status }: { readonly status: ApiResponses['status'] }) {
  const { pending, sweepers } = status

  return (
    <>
      <div class="figures">
        {figuresOf(status).map((figure) => (
          <OneFigure key={figure.name} {...figure} />
        ))}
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

function OneFigure({ name, count, more, fewer, bad }: Figure) {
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
