import { useSignal } from '@preact/signals'
import { useLocation, useRoute } from 'preact-iso/router'
import { commandLine } from '../../../ops/command-line.ts'
import { nameInOutbox } from '../../../ops/state-names.ts'
import { LOST_TEXT } from '../../../ops/verify/words.ts'
import { count } from '../../../ops/words.ts'
import type { EventDetails } from '../../views/api.ts'
import { Act, Command, EventLink, eventAddress, Failure, groupAddress, State, Unchecked, useAbout } from '../parts.tsx'
import { useAnswer } from '../server.ts'
import { Timeline } from '../timeline.tsx'

export function EventScreen() {
  const { url } = useLocation()
  // The key resets the state, so that the next event's data is hidden again.
  return <EventOf key={url} />
}

function EventOf() {
  const { isDev } = useAbout()
  const { params, query } = useRoute()
  const isShown = useSignal(isDev)
  const { data, error, again } = useAnswer('event', {
    query: { ...query, ...params, data: isShown.value ? 'yes' : undefined },
    every: isDev ? 1000 : undefined,
  })
  const showData = (): void => {
    isShown.value = true
  }
  const event = data.value
  return (
    <>
      <div class="line">
        <h1>
          {event?.event?.type ?? event?.row?.type ?? 'Event'} {event && <ChainState event={event} />}
        </h1>
        {!isDev && <Act run={again}>Refresh</Act>}
      </div>
      <Failure text={error.value} />
      {event !== undefined && (
        <div class="columns">
          <section>
            <h2>Timeline</h2>
            {event.waitsBehind?.map(({ id, handler }) => (
              <p key={`${id} ${handler}`}>
                In {handler}, it waits behind <EventLink id={id} />.
              </p>
            ))}
            {event.lost && <p class="failure">{LOST_TEXT}</p>}
            {event.notes.map((note) => (
              <p key={note}>{note}.</p>
            ))}
            {event.chain?.earlier && (
              <p>
                <a href={eventAddress(event.chain.earlier)}>Earlier causes</a>
              </p>
            )}
            <Timeline events={event.timeline} current={event.id} />
            <Pages event={event} />
            <Unchecked parts={event.unchecked} />
          </section>
          <section>
            <h2>Event</h2>
            <Facts event={event} />
            {isShown.value ? (
              <pre>{pretty(event.body)}</pre>
            ) : (
              <button type="button" onClick={showData}>
                Show the data
              </button>
            )}
            {!isDev && event.row === undefined && <Command args={commandLine('show', [event.id], { scan: true })} />}
          </section>
        </div>
      )}
    </>
  )
}

/** Sums up the events on the page, so that a finished event does not hide a failed effect. */
function ChainState({ event: { timeline, chain } }: { readonly event: EventDetails }) {
  const states = timeline.map(({ stateName }) => stateName)
  const where = chain !== undefined && (chain.more || chain.page > 1) ? ' on this page' : ''
  const text = (state: string): string =>
    chain === undefined ? state : `${count(states.filter((one) => one === state).length, 'event')} ${state}${where}`
  return (
    <>
      {[...new Set(states)].map((state) => (
        <State key={state} name={state} text={text(state)} />
      ))}
    </>
  )
}

function Pages({ event: { id, chain } }: { readonly event: EventDetails }) {
  if (chain === undefined || (chain.page === 1 && !chain.more)) return null
  const address = (page: number): string => eventAddress(id, { page: String(page) })
  return (
    <nav class="line" aria-label="Pages of the chain">
      {chain.page > 1 && <a href={address(chain.page - 1)}>Previous page</a>}
      <span>Page {chain.page}</span>
      {chain.more && <a href={address(chain.page + 1)}>Next page</a>}
    </nav>
  )
}

function Facts({ event: { id, event, row, forgotten, owedBy } }: { readonly event: EventDetails }) {
  const { source, key, group } = event ?? row ?? {}
  const facts = {
    id,
    source,
    key,
    group: group && source ? <a href={groupAddress({ source, group })}>{group}</a> : group,
    sequence: event?.sequence,
    row: row && nameInOutbox(row),
    'owed by': owedBy.map(({ name }) => name).join(', ') || undefined,
    data: forgotten && 'deleted on request',
  }
  return (
    <dl>
      {Object.entries(facts).map(
        ([name, value]) =>
          value !== undefined && (
            <div key={name}>
              <dt>{name}</dt>
              <dd>{value}</dd>
            </div>
          ),
      )}
    </dl>
  )
}

/** Shows the whole body if it has no member `data`, or a number that parsing may round. */
function pretty(body: string | undefined): string {
  if (body === undefined) return 'The data is not stored any more.'
  try {
    return /[:,[]\s*-?[\d.]{16,}/.test(body) ? body : (JSON.stringify(JSON.parse(body).data, undefined, 2) ?? body)
  } catch {
    return body
  }
}
