import { useLocation } from 'preact-iso/router'
import { formatTime } from '../../../ops/format.ts'
import type { EventLine } from '../../views/api.ts'
import { postAction, useApi } from '../api-client.ts'
import { ActionButton, ErrorAlert, EventLink, eventAddress, Loading, nameOf, Table, Time, useAbout } from '../parts.tsx'

export function TimersScreen() {
  const { isDev } = useAbout()
  const { data, error } = useApi('timers', { every: isDev ? 1500 : 30_000 })
  const { route } = useLocation()

  const sendNow = async ({ id, ...names }: EventLine): Promise<void> => {
    await postAction('send-now', { id })
    // Leave the list, because the next row moves up, and a second click would send that event too.
    route(eventAddress(id, names))
  }

  return (
    <>
      <h1>Scheduled</h1>
      <ErrorAlert text={error.value} />
      <Loading data={data} error={error} />
      <section>
        <Table
          rows={data.value?.events}
          keyOf={({ id }) => id}
          empty="No event is scheduled."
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
            ...(isDev && {
              Action: (line: EventLine) => <ActionButton run={() => sendNow(line)}>Send now</ActionButton>,
            }),
          }}
        />
        {data.value?.more && <p class="note">These are the next ones. More events are scheduled after them.</p>}
      </section>
    </>
  )
}
