import { signal } from '@preact/signals'
import type { ComponentChildren } from 'preact'
import { useEffect, useRef } from 'preact/hooks'
import { useLocation } from 'preact-iso/router'
import { ActionButton, ignoreHeldEnter } from './parts.tsx'

/**
 * The open dialog. It belongs to the page, because its button can vanish when another tab resolves the same events. A
 * dialog that vanished too would look like a success.
 */
export const openDialog = signal<ComponentChildren>(undefined)

export function OpenDialog() {
  const { url } = useLocation()
  useEffect(() => {
    openDialog.value = undefined
  }, [url])
  return <>{openDialog.value}</>
}

type ConfirmDialogProps = {
  readonly question: string
  /** The label of the button that confirms. */
  readonly action: string
  /** Whether there is nothing to confirm. */
  readonly isEmpty: boolean
  readonly needsReason: boolean
  readonly defaultReason?: string
  /** If it rejects, the dialog shows the error. */
  readonly confirm: (reason: string | undefined) => Promise<void>
  readonly close: () => void
  readonly children: ComponentChildren
}

/** Asks for a reason and a confirmation. Enter confirms. */
export function ConfirmDialog(props: ConfirmDialogProps) {
  const { question, action, isEmpty, needsReason, defaultReason = '', confirm, close, children } = props
  const dialog = useRef<HTMLDialogElement>(null)
  const reason = useRef<HTMLInputElement>(null)
  useEffect(() => {
    const frame = dialog.current
    if (frame === null) return

    frame.showModal()
    // The reason is at the end, so its focus would scroll a long dialog past all that there is to read.
    const first = frame.scrollHeight > frame.clientHeight ? frame : reason.current
    first?.focus()
    frame.scrollTop = 0
  }, [])

  const submit = async (): Promise<void> => {
    if (reason.current?.reportValidity()) await confirm(reason.current.value.trim() || undefined)
  }

  return (
    <dialog ref={dialog} tabIndex={-1} aria-labelledby="question" onClose={close}>
      <h2 id="question">{question}</h2>
      {children}
      <form onKeyDown={ignoreHeldEnter}>
        <label>
          Reason {needsReason && <small>(required)</small>}{' '}
          <input
            ref={reason}
            required={needsReason}
            pattern={needsReason ? '.*\\S.*' : '.*'}
            defaultValue={defaultReason}
          />
        </label>
        <div class="buttons">
          <ActionButton type="submit" isDisabled={isEmpty} run={submit}>
            {action}
          </ActionButton>{' '}
          <button type="button" onClick={() => dialog.current?.close()}>
            Cancel
          </button>
        </div>
      </form>
    </dialog>
  )
}
