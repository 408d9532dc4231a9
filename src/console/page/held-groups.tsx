import { useContext } from 'preact/hooks'
import { HOW_TO_RELEASE, waitingHandlers } from '../../base/held-group.ts'
import { pluralize } from '../../base/words.ts'
import { absentHandlerOf } from '../../ops/holds/release-advice.ts'
import type { DeadItem, PartialEventNames } from '../../ops/stored-messages/dead-item.ts'
import { eventAddress, groupAddress, Name, Notes, nameOf, Table, Time } from './parts.tsx'
import { ResumeAdvice } from './pause-button.tsx'
import { SetAside } from './set-aside.tsx'
import { StatusContext } from './status.ts'

type HeldGroupsProps = {
  /** The listed dead letters, which have the names of the events. */
  readonly items: readonly DeadItem[]
  readonly again: () => Promise<void>
}

/** Lists the held groups, with what lets them go on. */
export function HeldGroups({ items, again }: HeldGroupsProps) {
  const { holds = [], deployed = [] } = useContext(StatusContext).status ?? {}
  if (holds.length === 0) return null

  const pauses = new Set(holds.flatMap(({ pause }) => pause ?? []))
  const absent = new Set(holds.filter(({ pause }) => !pause).map((hold) => absentHandlerOf(hold, deployed)))

  return (
    <section>
      <h2>Held groups</h2>
      {Array.from(pauses, (name) => (
        <ResumeAdvice key={name} name={name} why="Resume it to let its groups go on." />
      ))}
      {Array.from(absent, (handler) =>
        handler === undefined ? (
          <Notes key="" notes={[`${HOW_TO_RELEASE}.`]} />
        ) : (
          <SetAside key={handler} handler={handler} again={again} />
        ),
      )}
      <Table
        rows={holds}
        keyOf={({ id, handler }) => `${handler} ${id}`}
        empty=""
        columns={{
          Group: ({ source, group }) =>
            source === undefined || group === undefined ? group : <a href={groupAddress({ source, group })}>{group}</a>,
          'Held by': ({ id, handler }) => {
            const event: PartialEventNames & { readonly id: string } = items.find((item) => item.id === id) ?? { id }
            return (
              <>
                <a href={eventAddress(id, event)}>{nameOf(event)}</a> in <Name text={handler} />
              </>
            )
          },
          Parked: ({ parked }) => pluralize(parked, 'event'),
          'Handlers that wait': (hold) => <Name text={waitingHandlers(hold).join(', ')} />,
          Since: ({ since }) => <Time at={since} />,
        }}
      />
    </section>
  )
}
