import { useContext } from 'preact/hooks'
import { postAction } from './api-client.ts'
import { ActionButton, useAbout } from './parts.tsx'
import { StatusContext } from './status.ts'

/** Pauses or resumes a handler or a consumer. It renders nothing where the console is read-only. */
export function PauseButton({ name, action }: { readonly name: string; readonly action: 'pause' | 'resume' }) {
  const { isDev } = useAbout()
  const { refresh } = useContext(StatusContext)
  if (!isDev) return null

  return (
    <span class="pause">
      <ActionButton run={() => postAction(action, { name }).then(refresh)}>
        {action === 'pause' ? 'Pause' : 'Resume'}
      </ActionButton>
    </span>
  )
}
