import { useSignal } from '@preact/signals'
import { useEffect, useRef } from 'preact/hooks'
import type { VerifyResult } from '../../../ops/verify/verify.ts'
import { deliveries, restoreCommand } from '../../../ops/verify/words.ts'
import { Act, Command, useAbout } from '../parts.tsx'
import { act } from '../server.ts'

type Action = 'repair' | 'accept'
type Plan = { readonly action: Action; readonly found: VerifyResult }

type SettleProps = {
  /** That of the check which has found the events. Default: that of `verify`. */
  readonly afterSeconds?: number
  readonly again?: () => Promise<void>
}

/** Repairs or accepts unaccounted events after a dry run. For a deployed system, it shows the commands instead. */
export function Settle({ afterSeconds, again }: SettleProps) {
  const { isDev } = useAbout()
  const plan = useSignal<Plan | undefined>(undefined)
  const age = afterSeconds === undefined ? [] : ['--after-seconds', String(afterSeconds)]
  if (!isDev)
    return (
      <div class="buttons">
        <p>To send them again, start with this dry run. Add --yes to do it.</p>
        <Command args={['verify', '--repair', ...age]} />
        <p>To stop reporting them, put in your reason:</p>
        <Command args={['verify', '--accept', '--reason', '', ...age]} />
      </div>
    )
  const dryRun = async (action: Action): Promise<void> => {
    const found = await act<VerifyResult>(action, { afterSeconds, dryRun: true })
    if (found.unaccounted > 0) plan.value = { action, found }
    else await again?.()
  }
  const close = async (): Promise<void> => {
    plan.value = undefined
    await again?.()
  }
  return (
    <div class="buttons">
      <Act run={() => dryRun('repair')}>Repair …</Act> <Act run={() => dryRun('accept')}>Accept …</Act>
      {plan.value && <Confirm plan={plan.value} afterSeconds={afterSeconds} close={close} />}
    </div>
  )
}

type ConfirmProps = {
  readonly plan: Plan
  readonly afterSeconds: number | undefined
  readonly close: () => Promise<void>
}

function Confirm({ plan: { action, found }, afterSeconds, close }: ConfirmProps) {
  const dialog = useRef<HTMLDialogElement>(null)
  const reason = useRef<HTMLInputElement>(null)
  useEffect(() => dialog.current?.showModal(), [])
  const confirm = async (): Promise<void> => {
    if (reason.current?.reportValidity() !== true) return
    await act(action, { afterSeconds, reason: reason.current.value || undefined })
    await close()
  }
  const owing = found.events.flatMap(({ consumer, handlers }) => (handlers.length === 0 ? [consumer] : handlers))
  const counts = Array.from(Map.groupBy(owing, String), ([name, { length }]) => `${length} in ${name}`)
  const what = deliveries(found.unaccounted)
  return (
    <dialog ref={dialog} aria-labelledby="question" onClose={close}>
      <h2 id="question">{action === 'repair' ? `Send ${what} again?` : `Stop reporting ${what}?`}</h2>
      <p>
        {counts.join(', ')}
        {found.unaccounted > found.events.length && ', and more'}
      </p>
      {action === 'repair' ? (
        <Overtaken groups={found.overtaken} />
      ) : (
        <p>Nothing is sent. An event that is still in its queue runs as usual.</p>
      )}
      <label>
        Reason <input ref={reason} required={action === 'accept'} />
      </label>
      <div class="buttons">
        <Act run={confirm}>{action === 'repair' ? 'Repair' : 'Accept'}</Act>{' '}
        <button type="button" onClick={() => dialog.current?.close()}>
          Cancel
        </button>
      </div>
    </dialog>
  )
}

/** The groups in which a repair changes the order, each with the command that restores its newest state. */
export function Overtaken({ groups = [] }: { readonly groups: VerifyResult['overtaken'] }) {
  if (groups.length === 0) return null
  return (
    <>
      <p class="failure">
        In these groups, later events run before the repaired ones. If a handler keeps only the latest state, restore it
        after the repair:
      </p>
      {groups.map(restoreCommand).map((command) => (
        <Command key={command} args={command} />
      ))}
    </>
  )
}
