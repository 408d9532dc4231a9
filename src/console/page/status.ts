import { createContext } from 'preact'
import { useContext } from 'preact/hooks'
import type { PauseState } from '../../ops/pause/pause.ts'
import type { AbsentHandler } from '../../ops/status/absent-steps.ts'
import type { ApiResponses } from '../views/api.ts'

/** The latest status, shared by all screens. If `error` is set, the last refresh failed and `status` is stale. */
export const StatusContext = createContext<{
  readonly status?: ApiResponses['status'] | undefined
  readonly error?: string | undefined
  readonly refresh?: () => Promise<void>
}>({})

/** The verdict of `status` on a handler that is no longer deployed. Undefined for any other. */
export function useAbsent(handler: string | undefined): AbsentHandler | undefined {
  return useContext(StatusContext).status?.absent?.find(({ name }) => name === handler)
}

/** The pauses of a handler, of its consumer, and of a name whose place it has taken. */
export function pausesOf(handler: string, pauses: readonly PauseState[] = []): readonly PauseState[] {
  return pauses.filter(({ name, heirs }) => `${handler}/`.startsWith(`${name}/`) || heirs?.includes(handler))
}

export function usePauses(handler: string): readonly PauseState[] {
  return pausesOf(handler, useContext(StatusContext).status?.pauses)
}
