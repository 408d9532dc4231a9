import { useContext } from 'preact/hooks'
import type { Concern } from '../../../ops/inspect/concern.ts'
import { count, duration } from '../../../ops/words.ts'
import type { Answers } from '../../api.ts'
import { Command, eventAddress, Failure, Time, Unchecked, useAbout } from '../parts.tsx'
import { StatusContext, totalsOf } from '../status.ts'

const SCREENS: Partial<Record<Concern['kind'], string>> = {
  retrying: '/retries',
  dead: '/dead-letters',
  held: '/dead-letters',
}

/** Answers "is anything wrong, and since when?". It is green only if everything was read, and nothing fails. */
export function Verdict() {
  const { isDev } = useAbout()
  const { status, error } = useContext(StatusContext)
  if (status === undefined || error !== undefined)
    return (
      <section class={error === undefined ? 'verdict' : 'verdict bad'}>
        <h1>{error === undefined ? 'Checking …' : 'The state is unknown'}</h1>
        <Failure text={error} />
      </section>
    )
  const { concerns, handlers, notes, unchecked, at } = status
  const [mood, headline] = judge(status)
  return (
    <section class={`verdict ${mood}`}>
      <div class="line">
        <h1>{headline}</h1>
        <small>
          checked <Time at={at} />
        </small>
      </div>
      <ul>
        {concerns.map(({ kind, text, since, command }) => (
          <li key={text}>
            {SCREENS[kind] === undefined ? text : <a href={SCREENS[kind]}>{text}</a>}{' '}
            {since !== undefined && (
              <small>
                began <Time at={since} />
              </small>
            )}
            {!isDev && command !== undefined && SCREENS[kind] === undefined && <Command args={command} />}
          </li>
        ))}
        {handlers.map(({ name, failure, since, example }) => (
          <li key={name}>
            <a href={eventAddress(example)}>{name}</a> <span class="failure">{failure}</span>{' '}
            <small>
              began <Time at={since} />
            </small>
          </li>
        ))}
      </ul>
      {notes.map((note) => (
        <p key={note} class="note">
          {note}
        </p>
      ))}
      <Unchecked parts={unchecked} />
    </section>
  )
}

function judge(status: Answers['status']): readonly [mood: string, headline: string] {
  const { concerns, handlers, unchecked = [], at } = status
  const first = Math.min(...[...concerns, ...handlers].flatMap(({ since }) => since ?? []))
  const lasting = Number.isFinite(first) ? `, for ${duration(at - first)}` : ''
  if (concerns.length > 0) return ['bad', `Something is wrong${lasting}`]
  const { retrying } = totalsOf(status)
  if (retrying > 0) return ['warning', `Retrying ${count(retrying, 'event')}${lasting}`]
  return unchecked.length > 0
    ? ['warning', 'Nothing found, but not everything was checked']
    : ['done', 'Nothing needs attention']
}
