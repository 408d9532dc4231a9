import { useLocation } from 'preact-iso/router'
import type { GroupEvent } from '../../../ops/show/show-group.ts'
import { needsAttention } from '../../views/fold.ts'
import { useApi } from '../api-client.ts'
import { TruncatedList } from '../collapsible.tsx'
import {
  ActionButton,
  ErrorAlert,
  EventLink,
  groupAddress,
  Loading,
  Name,
  StateLabel,
  Table,
  Time,
  UncheckedNotes,
  useAbout,
} from '../parts.tsx'

export function GroupScreen() {
  const { url } = useLocation()
  // Remount when the URL changes, so that the previous group's events are never shown under the new group's name.
  return <GroupOf key={url} />
}

function GroupOf() {
  const { isDev } = useAbout()
  const { query } = useLocation()
  const { source = '', group = '', after, scan } = query
  const { data, error, again } = useApi('group', { query, every: isDev ? 1500 : undefined })
  const { events, next, unchecked } = data.value ?? {}

  const address = (more: Readonly<Record<string, string>>): string =>
    groupAddress({ source, group }, { ...more, ...(scan !== undefined && { scan }) })

  return (
    <>
      <div class="line">
        <h1>
          Group {group} <small>of {source}</small>
        </h1>
        {!isDev && <ActionButton run={again}>Refresh</ActionButton>}
      </div>
      <ErrorAlert text={error.value} />
      <Loading data={data} error={error} />
      <section>
        <Table
          rows={events}
          keyOf={({ id }) => id}
          isUrgent={({ state, handlers }) => state === 'dead' || handlers.some(isFailing)}
          empty={
            after === undefined
              ? 'No events found. Source and group must match exactly.'
              : 'The group ends before this page.'
          }
          columns={{
            Sequence: ({ sequence }) => sequence,
            Type: (event) => EventLink({ ...event, source, group }),
            Key: ({ key }) => key,
            Created: ({ created }) => <Time at={created} />,
            Outbox: ({ state, due, failure }) => (
              <>
                <StateLabel name={state} /> <Time at={due} /> {failure}
              </>
            ),
            Handlers,
          }}
        />
        {(after ?? next) !== undefined && (
          <nav class="line" aria-label="Pages of the group">
            {after !== undefined && <a href={address({})}>First page</a>}
            {next !== undefined && <a href={address({ after: next })}>Next page</a>}
          </nav>
        )}
        <p class="note">Relayed rows expire, by default after 21 days. Then only events that have failed are listed.</p>
        <UncheckedNotes parts={unchecked} />
      </section>
    </>
  )
}

const isFailing = ({ state }: GroupEvent['handlers'][number]): boolean => needsAttention(state)

function Handlers({ handlers }: GroupEvent) {
  return (
    <TruncatedList items={handlers} noun="handlers" most={3} isUrgent={isFailing}>
      {(shown) =>
        shown.map(({ name, ledgerTable, state, reason }) => (
          <div key={`${name} ${ledgerTable}`}>
            <Name text={name} /> <StateLabel name={state} /> {reason !== undefined && <small>{reason}</small>}
          </div>
        ))
      }
    </TruncatedList>
  )
}
