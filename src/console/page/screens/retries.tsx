import { useContext } from 'preact/hooks'
import { useLocation } from 'preact-iso/router'
import { pluralize } from '../../../base/words.ts'
import { failedBeforeTurn } from '../../../ops/format-limits.ts'
import type { ListedRetry } from '../../views/api.ts'
import { retriesIn } from '../../views/figures.ts'
import { foldRetries, isPaging } from '../../views/fold.ts'
import { limitText } from '../../views/limit-text.ts'
import { pausedText } from '../../views/paused-text.ts'
import { AbsentRetries } from '../absent-retries.tsx'
import { postAction, useApi } from '../api-client.ts'
import { TruncatedList } from '../collapsible.tsx'
import { NextRun } from '../next-run.tsx'
import {
  ActionButton,
  Command,
  ErrorAlert,
  EventLink,
  eventAddress,
  Loading,
  Name,
  NextPageLink,
  nameOf,
  StateLabel,
  Table,
  Time,
  UncheckedNotes,
  useAbout,
} from '../parts.tsx'
import { PauseButton } from '../pause-button.tsx'
import { StatusContext, useAbsent } from '../status.ts'

export function RetriesScreen() {
  const { url } = useLocation()
  // Remount when the URL changes, so that the previous page's rows are never shown as those of the next.
  return <Retries key={url} />
}

function Retries() {
  const { isDev } = useAbout()
  const { query } = useLocation()
  const { status } = useContext(StatusContext)
  const hasSome = status !== undefined && retriesIn(status) > 0
  const { data, error, isBehind } = useApi('retries', { every: isDev ? 1500 : 30_000, query, version: String(hasSome) })
  const { next, unchecked } = data.value ?? {}
  const items = data.value?.items.filter((retry) => !isPaging(retry))
  const where = (query['after'] ?? next) === undefined ? '' : 'on this page '
  const { pauses = [], concerns = [], paused } = status ?? {}
  // `status` has one concern for each pause, in the same order.
  const texts = concerns.filter(({ kind }) => kind === 'paused')

  return (
    <>
      <h1>Retries</h1>
      <ErrorAlert text={error.value} />
      <Loading data={data} error={error} />
      <TruncatedList
        items={pauses.map(({ name }, n) => ({ name, events: paused?.byPause[name], ...texts[n] }))}
        noun="pauses"
        most={3}
        isUrgent={() => true}
      >
        {(shown) =>
          shown.map(({ name, events, text, command }) => (
            <section key={text}>
              <p>
                <StateLabel name="paused" /> {text}
                {events && `: ${pausedText(events)}`}. <PauseButton name={name} action="resume" />
              </p>
              {command !== undefined && <Command args={command} />}
            </section>
          ))
        }
      </TruncatedList>
      {(query['after'] ?? next) !== undefined && <Totals />}
      {items?.length === 0 && (
        <section>
          <p class="empty">
            {hasSome && isBehind ? 'Loading …' : `No event ${where}is retrying or waiting for a turn.`}
          </p>
        </section>
      )}
      <TruncatedList
        items={foldRetries(items ?? [])}
        noun="reasons"
        most={6}
        isUrgent={({ first }) => first.state === 'retrying' || failedBeforeTurn(first)}
      >
        {(shown) => shown.map(({ key, first, all }) => <Alike key={key} first={first} all={all} />)}
      </TruncatedList>
      <UncheckedNotes parts={unchecked} />
      <NextPageLink path="/retries" after={next} />
    </>
  )
}

/**
 * Shows each handler's totals across all pages of the retry list. Without these totals, a real failure could go
 * unnoticed on a later page, behind thousands of events that only wait for a rate limit.
 */
function Totals() {
  const { handlers = [], planned = [] } = useContext(StatusContext).status ?? {}
  const rows = [
    ...(['retrying', 'waiting'] as const).flatMap((state) =>
      handlers.flatMap(({ name, example, failure, ...events }) =>
        events[state] === 0 ? [] : [{ name, example, state, events: events[state].toLocaleString('en'), why: failure }],
      ),
    ),
    ...planned.flatMap(({ name, example, limit, count: events, capped }) =>
      limit === undefined
        ? []
        : {
            name,
            example,
            state: 'waiting',
            events: `${capped ? 'at least ' : ''}${events.toLocaleString('en')}`,
            why: limitText(limit),
          },
    ),
  ]

  return (
    <section>
      <h2>All pages</h2>
      <Table
        rows={rows}
        keyOf={({ name, state, example }) => `${name} ${state} ${example}`}
        empty="Loading …"
        isUrgent={({ state }) => state === 'retrying'}
        columns={{
          Handler: ({ name }) => <Name text={name} />,
          Events: ({ state, events }) => <StateLabel name={state} text={`${events} ${state}`} />,
          'Main reason': ({ example, why }) => <a href={eventAddress(example)}>{why || 'unknown'}</a>,
        }}
      />
      <p class="note">The numbers below count only this page.</p>
    </section>
  )
}

/**
 * Renders one section of the Retries screen: the events that are retrying or waiting in the same handler for the same
 * reason.
 */
function Alike({ first, all }: { readonly first: ListedRetry; readonly all: readonly ListedRetry[] }) {
  const { isDev } = useAbout()
  const { handler, state, reason, turn } = first
  const absent = useAbsent(handler)
  const isPlanned = first.planned !== undefined && !first.putOff
  const isSame = isPlanned || all.every((one) => one.reason === reason)

  return (
    <section>
      <h2>
        {all.length.toLocaleString('en')} × <Name text={handler} /> <StateLabel name={state} />
      </h2>
      {isPlanned ? (
        <p>
          {all.every(({ attempts }) => attempts === 0) && 'Nothing has failed. '}
          {first.planned === 'page' && 'The handler works in pages, and runs again for the next one.'}
          {turn && `Each event waits for its turn, because ${limitText(turn)}.`}
        </p>
      ) : (
        <p class="failure">{reason}</p>
      )}
      {turn && !isPlanned && <p>Each retry waits for its turn, because {limitText(turn)}.</p>}
      {absent && <AbsentRetries handler={absent} events={all} />}
      <Table
        rows={all}
        keyOf={({ id }) => id}
        empty=""
        most={3}
        columns={{
          Event: (retry) => (
            <>
              {EventLink(retry)} <small>{nameOf(retry)}</small>
            </>
          ),
          ...(!isSame && { Why: (retry: ListedRetry) => retry.reason }),
          ...(all.some(({ pages }) => pages) && { Written: ({ pages = 0 }: ListedRetry) => pluralize(pages, 'page') }),
          ...(all.some(({ attempts }) => attempts > 0) && { Attempts: ({ attempts }: ListedRetry) => attempts }),
          Since: ({ since }) => <Time at={since} />,
          Next: ({ id, nextAt, hasCrashed }) =>
            state === 'running' ? (
              <small>runs now</small>
            ) : (
              <>
                <NextRun handler={handler} at={nextAt} />{' '}
                {isDev && !absent && !isPlanned && !turn && !hasCrashed && (
                  <ActionButton run={() => postAction('retry', { id, handler })}>Retry now</ActionButton>
                )}
              </>
            ),
        }}
      />
    </section>
  )
}
