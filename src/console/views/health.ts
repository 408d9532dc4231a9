import type { Concern } from '../../ops/inspect/concern.ts'
import { type OutboxStatus, readStatus } from '../../ops/inspect/status.ts'
import type { CheckedSystem } from '../../ops/system.ts'
import { count } from '../../ops/words.ts'
import type { DevTools } from '../api.ts'

/** The verdict of `status`. In `dev`, with what only `dev` knows, and without advice about deployments. */
export async function readHealth(system: CheckedSystem, dev: DevTools | undefined): Promise<OutboxStatus> {
  const status = await readStatus(system)
  if (dev === undefined) return status
  const broken = dev
    .files()
    .flatMap(({ file, error }): Concern[] =>
      error === undefined ? [] : [{ kind: 'late', text: `${file} does not load: ${error}` }],
    )
  const notes = Array.from(
    Map.groupBy(dev.unhandled(), ({ type }) => type),
    ([type, { length }]) => `No handler takes the type ${type} (${count(length, 'event')}). Add one, and it gets them.`,
  )
  // The local sweeper first runs after a minute, and there is no CloudWatch to ask.
  const concerns = [...broken, ...status.concerns.filter(({ kind }) => kind !== 'no-sweeper')]
  return { ...status, concerns, notes, unchecked: [] }
}
