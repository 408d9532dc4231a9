import { createContext } from 'preact'
import { useContext } from 'preact/hooks'
import type { PauseState } from '../../ops/pause/pause.ts'
import type { ApiResponses } from '../views/api.ts'

/** The latest status, shared by all screens. If `error` is set, the last refresh failed and `status` is stale. */
export const StatusContext = createContext<{
  readonly status?: ApiResponses['status'] | undefined
  readonly error?: string | undefined
  readonly refresh?: () => Promise<void>
}>({})

/** The pauses of a handler, and of its consumer. */
export function usePauses(handler: string): readonly PauseState[] {
  const { pauses = [] } = useContext(StatusContext).status ?? {}
  return pauses.filter(({ name }) => `${handler}/`.startsWith(`${name}/`))
}
