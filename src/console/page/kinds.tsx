import { pluralize } from '../../base/words.ts'
import type { EventKind } from '../views/api.ts'
import { needsAttention } from '../views/fold.ts'
import { Collapsible, TruncatedList } from './collapsible.tsx'
import { eventAddress, Name, nameOf, StateLabel } from './parts.tsx'

/** Shows one collapsible line per event type and state. Errors stay visible even while the line is collapsed. */
export function Kinds({ kinds }: { readonly kinds: readonly EventKind[] }) {
  return (
    <TruncatedList items={kinds} noun="types and states" isUrgent={({ stateName }) => needsAttention(stateName)}>
      {(shown) => (
        <ul class="kinds">
          {shown.map((kind) => (
            <Kind key={`${kind.progress ?? kind.stateName} ${kind.type}`} {...kind} />
          ))}
        </ul>
      )}
    </TruncatedList>
  )
}

function Kind({
  type = 'unknown type',
  stateName,
  progress,
  count: events,
  failures,
  otherFailures,
  examples,
}: EventKind) {
  const summary = (
    <>
      <b>{events.toLocaleString('en')} ×</b> <Name text={type} /> <StateLabel name={stateName} text={progress} />
    </>
  )

  return (
    <li class="kind">
      <Collapsible summary={summary}>
        <TruncatedList items={examples} noun="events">
          {(shown) => (
            <ul>
              {shown.map((event) => (
                <li key={event.id}>
                  <a href={eventAddress(event.id, event)}>{nameOf(event)}</a>
                </li>
              ))}
            </ul>
          )}
        </TruncatedList>
        {events > examples.length && (
          <p class="note">{pluralize(events - examples.length, 'more is', 'more are')} only counted.</p>
        )}
      </Collapsible>
      {failures.map(({ text, count: same, example, differs }) => (
        <p key={example}>
          {same < events && `${same.toLocaleString('en')} × `}
          {differs && 'errors such as '}
          <a class="failure" href={eventAddress(example)}>
            {text || 'An error without a message'}
          </a>
        </p>
      ))}
      {otherFailures > 0 && <p class="failure">{pluralize(otherFailures, 'event has', 'events have')} other errors.</p>}
    </li>
  )
}
