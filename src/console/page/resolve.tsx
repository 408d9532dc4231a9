import { useSignal } from '@preact/signals'
import { useEffect, useRef } from 'preact/hooks'
import type { RedriveSummary } from '../../ops/dead-letters/redrive.ts'
import type { Selection } from '../../ops/dead-letters/selection.ts'
import { count } from '../../ops/words.ts'
import { Act, Command, useAbout } from './parts.tsx'
import { act } from './server.ts'

type Action = 'redrive' | 'discard'
type Plan = Pick<RedriveSummary, 'planned'> & { readonly action: Action; readonly overtaken?: number }

/** Redrives or discards dead letters after a dry run. For a deployed system, it shows the command instead. */
export function Resolve({ select }: { readonly select: Pick<Selection, 'ids' | 'handler' | 'failure'> }) {
  const { isDev } = useAbout()
  const plan = useSignal<Plan | undefined>(undefined)
  const { ids = [], ...flags } = select
  if (!isDev)
    return (
      <Command args={['redrive', ...ids, ...Object.entries(flags).flatMap(([name, value]) => [`--${name}`, value])]} />
    )
  const dryRun = async (action: Action): Promise<void> => {
    plan.value = { ...(await act<RedriveSummary>(action, { select, dryRun: true, reason: 'dry run' })), action }
  }
  const close = (): void => {
    plan.value = undefined
  }
  return (
    <div class="buttons">
      <Act run={() => dryRun('redrive')}>Redrive …</Act> <Act run={() => dryRun('discard')}>Discard …</Act>
      {plan.value && <Confirm plan={plan.value} select={select} close={close} />}
    </div>
  )
}

type ConfirmProps = { readonly plan: Plan; readonly select: Selection; readonly close: () => void }

function Confirm({ plan: { action, planned, overtaken = 0 }, select, close }: ConfirmProps) {
  const dialog = useRef<HTMLDialogElement>(null)
  const reason = useRef<HTMLInputElement>(null)
  useEffect(() => dialog.current?.showModal(), [])
  const confirm = async (): Promise<void> => {
    const { done, kept } = await act<RedriveSummary>(action, { select, reason: reason.current?.value || undefined })
    if (kept > 0 || done === 0)
      throw new Error(`Only ${done} of ${count(planned, 'dead letter')} moved. Close this, and look again.`)
    close()
  }
  const letters = count(planned, 'dead letter')
  return (
    <dialog ref={dialog} aria-labelledby="question" onClose={close}>
      <h2 id="question">{action === 'redrive' ? `Send ${letters} again?` : `Give up ${letters}?`}</h2>
      {overtaken > 0 && (
        <p class="failure">Later events of the same group may have been handled. Then this overwrites a newer state.</p>
      )}
      <label>
        Reason <input ref={reason} defaultValue={action === 'redrive' ? 'fixed' : ''} />
      </label>
      <div class="buttons">
        <Act run={confirm}>{action === 'redrive' ? 'Redrive' : 'Discard'}</Act>{' '}
        <button type="button" onClick={() => dialog.current?.close()}>
          Cancel
        </button>
      </div>
    </dialog>
  )
}
