import { commandLine } from '../../ops/command-line.ts'
import { failureKind } from '../../ops/failure-kind.ts'
import { stateNameInListing } from '../../ops/state-names.ts'
import type { DeadItem } from '../../ops/stored-messages/dead-item.ts'
import { ActionButton, Command, Name, useAbout } from './parts.tsx'
import { createDryRun } from './resolve-buttons.tsx'
import { useAbsent } from './status.ts'

type SplitProps = { readonly items: readonly DeadItem[]; readonly again: () => Promise<void> }

/** Offers one redrive for each handler that has dead letters of one group on several cards. */
export function SplitGroups({ items, again }: SplitProps) {
  const dead = items.filter((item) => stateNameInListing(item) === 'dead')
  const byHandler = [...Map.groupBy(dead, ({ handler }) => handler)]
  return (
    <>
      {byHandler.map(
        ([handler, own]) =>
          hasSplitGroup(own) && <RedriveAll key={handler} handler={handler} items={own} again={again} />,
      )}
    </>
  )
}

function hasSplitGroup(items: readonly DeadItem[]): boolean {
  const ordered = items.filter(({ sequence }) => sequence !== undefined)
  const groups = Map.groupBy(ordered, ({ source, group }) => JSON.stringify([source, group]))
  return [...groups.values()].some((same) => new Set(same.map(({ reason }) => failureKind(reason))).size > 1)
}

function RedriveAll({ handler, items, again }: SplitProps & { readonly handler: string }) {
  const { isDev } = useAbout()
  if (useAbsent(handler) !== undefined) return null

  const ids = items.map(({ id }) => id)
  const dryRun = createDryRun({ handler, ids }, again)
  return (
    <section>
      <p>
        The dead letters of one group in <Name text={handler} /> are on several cards, and must run in order.
      </p>
      {isDev ? (
        <ActionButton run={() => dryRun('redrive', ids)}>Redrive all in order …</ActionButton>
      ) : (
        <Command args={commandLine('redrive', [], { handler })} />
      )}
    </section>
  )
}
