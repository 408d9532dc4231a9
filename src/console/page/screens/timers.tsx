import { time } from '../../../ops/words.ts'
import { EventLink, Failure, nameOf, Table, Time, useAbout } from '../parts.tsx'
import { useAnswer } from '../server.ts'

export function TimersScreen() {
  const { isDev } = useAbout()
  const { data, error } = useAnswer('timers', { every: isDev ? 1500 : 30_000 })
  return (
    <>
      <h1>Scheduled</h1>
      <Failure text={error.value} />
      <section>
        <Table
          rows={data.value?.events}
          keyOf={({ id }) => id}
          empty="No event is scheduled."
          columns={{
            Type: EventLink,
            Source: ({ source }) => source,
            Name: (event) => event.timer ?? nameOf(event),
            Fires: ({ due = 0 }) => (
              <>
                {time(due)} <Time at={due} />
              </>
            ),
          }}
        />
        {data.value?.more && <p class="note">These are the next ones. More events are scheduled after them.</p>}
      </section>
    </>
  )
}
