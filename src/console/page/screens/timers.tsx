import { useContext } from 'preact/hooks'
import { useLocation } from 'preact-iso/router'
import { formatTime } from '../../../ops/format.ts'
import type { EventLine } from '../../views/api.ts'
import { useApi } from '../api-client.ts'
import { ErrorAlert, EventLink, eventAddress, Loading, nameOf, Table, Time, useAbout } from '../parts.tsx'
import { StatusContext } from '../status.ts'
import { TimerButtons } from '../timer-buttons.tsx'

export function TimersScreen() {
  const { isDev } = useAbout()
  const hasSome = Boolean(useContext(StatusContext).status?.scheduled.count)
  const { data, error, isBehind } = useApi('timers', { every: isDev ? 1500 : 30_000, version: String(hasSome) })
  const { route } = useLocation()

  // Leave the list after an action, because the next row moves up, and a second click would take that event too.
  const buttons = (line: EventLine) => <TimerButtons event={line} onDone={() => route(eventAddress(line.id, line))} />

  return (
    <>
      <h1>Scheduled</h1>
      <ErrorAlert text={error.value} />
      <Loading data={data} error={error} />
      <section>
        <Table
          rows={data.value?.events}
          // A recurring timer keeps its row, so that its buttons do not vanish during a click.
          keyOf={({ id, source, timer }) => (timer === undefined ? id : `${source} ${timer}`)}
          empty={hasSome && isBehind ? 'Loading …' : 'No event is scheduled.'}
          columns={{
            Type: EventLink,
            Source: ({ source }) => source,
            Name: nameOf,
            ...(data.value?.events.some(({ group }) => group !== undefined) && {
              Group: ({ group }: EventLine) => group,
            }),
            Fires: ({ due = 0 }) => (
              <>
                {formatTime(due)} <Time at={due} />
              </>
            ),
            ...(isDev && { Action: buttons }),
          }}
        />
        {data.value?.more && <p class="note">These are the next ones. More events are scheduled after them.</p>}
      </section>
    </>
  )
}
