import { useContext } from 'preact/hooks'
import { useLocation } from 'preact-iso/router'
import type { DeadGroup } from '../../../ops/dead-letters/list-dead-letters.ts'
import { nameInListing } from '../../../ops/state-names.ts'
import { count } from '../../../ops/words.ts'
import { Act, EventLink, eventAddress, Failure, NextPage, nameOf, State, Table, Time, Unchecked } from '../parts.tsx'
import { Resolve } from '../resolve.tsx'
import { useAnswer } from '../server.ts'
import { StatusContext } from '../status.ts'

/** Reads again only if the numbers change, because reading a dead-letter queue hides its messages from the alarm. */
export function DeadLettersScreen() {
  const { status } = useContext(StatusContext)
  const numbers = [status?.dead.count, status?.handlers.map(({ dead, parked }) => [dead, parked])].join()
  const { after } = useLocation().query
  const { data, error, again } = useAnswer('dead-letters', { query: { after, numbers } })
  const { items, groups, hidden = 0, next, unchecked } = data.value ?? {}
  return (
    <>
      <div class="line">
        <h1>Dead letters</h1>
        <Act run={again}>Refresh</Act>
      </div>
      <Failure text={error.value} />
      {(after ?? next) !== undefined && <p class="note">There are several pages. The numbers count this one.</p>}
      {groups?.map((group) => (
        <Cause key={`${group.handler} ${group.failure}`} group={group} />
      ))}
      {status !== undefined && status.holds.length > 0 && (
        <section>
          <h2>Held groups</h2>
          <Table
            rows={status.holds}
            empty=""
            columns={{
              Group: ({ id, group }) => <a href={eventAddress(id)}>{group ?? id}</a>,
              Handler: ({ handler }) => handler,
              Parked: ({ parked }) => count(parked, 'event'),
              Since: ({ since }) => <Time at={since} />,
            }}
          />
        </section>
      )}
      <section>
        {items === undefined && error.value === undefined && <p class="empty">Loading …</p>}
        <Table
          rows={items}
          empty={hidden > 0 || unchecked !== undefined ? 'None could be listed.' : 'No dead letters.'}
          columns={{
            Type: EventLink,
            Key: nameOf,
            Handler: ({ handler }) => handler,
            State: (item) => <State name={nameInListing(item)} />,
            Since: ({ since }) => <Time at={since} />,
          }}
        />
        {hidden > 0 && <p class="note">SQS hides {count(hidden, 'more message')}: it shows only ten of each group.</p>}
        <Unchecked parts={unchecked} />
        <NextPage path="/dead-letters" after={next} />
      </section>
    </>
  )
}

function Cause({ group }: { readonly group: DeadGroup }) {
  const { handler, failure, firstSince, lastSince, example } = group
  return (
    <section>
      <h2>
        {group.count} × {handler}
      </h2>
      <p class="failure">{failure}</p>
      <p>
        First <Time at={firstSince} />, last <Time at={lastSince} />.{' '}
        <a href={eventAddress(example)}>Show the first event</a>
      </p>
      <Resolve select={{ handler, ...(failure === '' ? {} : { failure }) }} />
    </section>
  )
}
