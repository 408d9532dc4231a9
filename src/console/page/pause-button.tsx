import { useContext } from 'preact/hooks'
import { postAction } from './api-client.ts'
import { ActionButton, Command, Name, useAbout } from './parts.tsx'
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

/** Advises to end a pause: with a button, or with the command where the console is read-only. */
export function ResumeAdvice({ name, why }: { readonly name: string; readonly why: string }) {
  return (
    <>
      <p>
        <Name text={name} /> is paused. {why} <PauseButton name={name} action="resume" />
      </p>
      {!useAbout().isDev && <Command args={['resume', name]} />}
    </>
  )
}
