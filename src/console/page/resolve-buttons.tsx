import { useSignal } from '@preact/signals'
import { useEffect, useRef } from 'preact/hooks'
import { commandLine } from '../../ops/command-line.ts'
import type { RedriveSummary } from '../../ops/dead-letters/redrive.ts'
import { lettersText } from '../../ops/format.ts'
import type { Selection } from '../../ops/selection.ts'
import { postAction } from './api-client.ts'
import { ActionButton, Command, useAbout } from './parts.tsx'

type Action = 'redrive' | 'discard'
/**
 * Which events to discard in addition to dead letters: those that are still being retried (`retrying`), and those that
 * wait behind a dead letter of their group (`parked`).
 */
type DiscardExtras = { readonly retrying?: boolean; readonly parked?: boolean }
type LetterSelection = Pick<Selection, 'ids'> & { readonly handler?: string; readonly failure?: string }
type Plan = Pick<RedriveSummary, 'planned' | 'counts' | 'spared' | 'warnings' | 'notes'> & {
  readonly action: Action
  readonly also: DiscardExtras
  readonly overtaken?: number
  readonly queuedBehind?: number
}

/**
 * Renders the Redrive and Discard buttons, which show a dry run and ask for confirmation. The console is read-only for
 * a deployed system, so there it shows the `redrive` CLI command instead.
 */
export function ResolveButtons({ select }: { readonly select: LetterSelection }) {
  const { isDev } = useAbout()
  const plan = useSignal<Plan | undefined>(undefined)
  const { ids = [], ...flags } = select
  if (!isDev) return <Command args={commandLine('redrive', ids, flags)} />

  const dryRun = async (action: Action, also: DiscardExtras = {}): Promise<void> => {
    plan.value = {
      ...(await postAction<RedriveSummary>(action, { select, ...also, dryRun: true, reason: 'dry run' })),
      action,
      also,
    }
  }

  const close = (): void => {
    plan.value = undefined
  }

  return (
    <div class="buttons">
      <ActionButton run={() => dryRun('redrive')}>Redrive …</ActionButton>{' '}
      <ActionButton run={() => dryRun('discard')}>Discard …</ActionButton>
      {plan.value && <Confirm plan={plan.value} select={select} close={close} dryRun={dryRun} />}
    </div>
  )
}

type ConfirmProps = {
  readonly plan: Plan
  readonly select: Selection
  readonly close: () => void
  readonly dryRun: (action: Action, also: DiscardExtras) => Promise<void>
}

function statesOf(counts: RedriveSummary['counts'] = {}): readonly (readonly [string, string])[] {
  return Object.entries(counts).flatMap(([handler, states]) =>
    Object.entries(states).map(([state, events]) => [state, `${events} ${state} in ${handler}`] as const),
  )
}

function Confirm({ plan, select, close, dryRun }: ConfirmProps) {
  const { action, also, planned, counts, spared, warnings = [], notes = [], overtaken = 0, queuedBehind = 0 } = plan
  const dialog = useRef<HTMLDialogElement>(null)
  const reason = useRef<HTMLInputElement>(null)
  useEffect(() => dialog.current?.showModal(), [])

  const letters = lettersText(planned, counts)
  const confirm = async (): Promise<void> => {
    const { done, kept } = await postAction<RedriveSummary>(action, {
      select,
      ...also,
      reason: reason.current?.value || undefined,
    })
    if (kept > 0 || done === 0) throw new Error(`Only ${done} of ${letters} moved. Close this, and look again.`)
    close()
  }

  return (
    <dialog ref={dialog} aria-labelledby="question" onClose={close}>
      <h2 id="question">{action === 'redrive' ? `Send ${letters} again?` : `Give up ${letters}?`}</h2>
      <p>
        {statesOf(counts)
          .map(([, text]) => text)
          .join(', ')}
      </p>
      {select.ids === undefined && (
        <p>More dead letters of this cause are included if they arrive before you confirm.</p>
      )}
      {statesOf(spared).map(([state, text]) => (
        <p key={text}>
          Left alone: {text}.{' '}
          <ActionButton run={() => dryRun(action, { ...also, [state === 'parked' ? 'parked' : 'retrying']: true })}>
            Include
          </ActionButton>
        </p>
      ))}
      {notes.map((note) => (
        <p key={note}>{note}</p>
      ))}
      {warnings.map((warning) => (
        <p key={warning} class="failure">
          {warning}
        </p>
      ))}
      {queuedBehind > 0 && (
        <p class="failure">An event of the same group waits in the queue. If it waits for this one, neither runs.</p>
      )}
      {overtaken > 0 && (
        <p class="failure">Later events of the same group may have been handled. Then this overwrites a newer state.</p>
      )}
      <label>
        Reason <input ref={reason} defaultValue={action === 'redrive' ? 'fixed' : ''} />
      </label>
      <div class="buttons">
        <ActionButton run={confirm}>{action === 'redrive' ? 'Redrive' : 'Discard'}</ActionButton>{' '}
        <button type="button" onClick={() => dialog.current?.close()}>
          Cancel
        </button>
      </div>
    </dialog>
  )
}
