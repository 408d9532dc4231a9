import { createContext } from 'preact'
import type { ApiResponses } from '../views/api.ts'

/** The latest status, shared by all screens. If `error` is set, the last refresh failed and `status` is stale. */
export const StatusContext = createContext<{
  readonly status?: ApiResponses['status'] | undefined
  readonly error?: string | undefined
  readonly refresh?: () => Promise<void>
}>({})
