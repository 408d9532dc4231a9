import { useContext } from 'preact/hooks'
import { waitingHandlers } from '../../base/held-group.ts'
import { pluralize } from '../../base/words.ts'
import { type Release, releaseCommand, releaseText } from '../../ops/holds/release-advice.ts'
import type { DeadItem, PartialEventNames } from '../../ops/stored-messages/dead-item.ts'
import { handlerInFailure } from '../../table/worker-failure.ts'
import {
  ActionButton,
  Command,
  eventAddress,
  groupAddress,
  Name,
  Notes,
  nameOf,
  Table,
  Time,
  useAbout,
} from './parts.tsx'
import { ResumeAdvice } from './pause-button.tsx'
import { createDryRun, MoveButton } from './resolve-buttons.tsx'
import { SetAside } from './set-aside.tsx'
import { StatusContext } from './status.ts'

type HeldGroupsProps = {
  /** The listed dead letters, which have the names of the events. */
  readonly items: readonly DeadItem[]
  readonly again: () => Promise<void>
}

/** Lists the held groups, with what lets them go on. */
export function HeldGroups({ items, again }: HeldGroupsProps) {
  const { holds = [], releases = [] } = useContext(StatusContext).status ?? {}
  if (holds.length === 0) return null

  return (
    <section>
      <h2>Held groups</h2>
      {releases.map((release) => (
        <Advice key={releaseText(release)} release={release} items={items} again={again} />
      ))}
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

/** Shows the advice of `status`. The buttons of a deployed handler's dead letter are on its card. */
function Advice({ release, items, again }: HeldGroupsProps & { readonly release: Release }) {
  const { isDev } = useAbout()
  if (release.step === 'resume') return <ResumeAdvice name={release.pause} why="Resume it to let its groups go on." />

  const text = <Notes notes={[`${releaseText(release, isDev ? 'console' : 'command')}.`]} />
  if (release.step === 'resolve' || release.step === 'wait') return text

  // No button can look up a call, or give an event to each part of a split.
  const hasButtons = isDev && release.step !== 'look-up' && release.step !== 'split'
  return (
    <>
      {text}
      {hasButtons ? (
        <div class="buttons">
          <ReleaseButtons release={release} items={items} again={again} />
        </div>
      ) : (
        <Command args={releaseCommand(release)} />
      )}
    </>
  )
}

function ReleaseButtons({ release, items, again }: HeldGroupsProps & { readonly release: Release }) {
  if (release.step === 'redrive') {
    const ids = [release.id]
    return <ActionButton run={() => createDryRun({ ids }, again)('redrive', ids)}>Release …</ActionButton>
  }
  if (!('handler' in release)) return null

  const { handler } = release
  // A worker's dead letters are listed under one name for all its handlers.
  const own = items.filter((item) => item.handler === handler || handlerInFailure(item.reason) === handler)
  const select = { handler, ids: own.map(({ id }) => id) }
  return (
    <>
      {release.step === 'move' && own.length > 0 && <MoveButton select={select} as={release.as} again={again} />}{' '}
      <SetAside handler={handler} again={again} />
    </>
  )
}
