import { useSignal } from '@preact/signals'
import { useEffect, useRef } from 'preact/hooks'
import type { DeadGroup } from '../../ops/dead-letters/list-dead-letters.ts'
import type { RedriveSummary } from '../../ops/dead-letters/redrive.ts'
import { Act, Command, Failure, Time, useAbout } from './parts.tsx'
import { act, useAnswer } from './server.ts'

/** Shows dead letters by cause. It reads them only once, because reading hides them from others and from the alarm. */
export function DeadLettersScreen() {
  const { data, error, again } = useAnswer('dead-letters')
  const { groups, hidden } = data.value ?? {}
  return (
    <>
      <h1>Dead letters</h1>
      <Failure text={error.value} />
      <Act run={again}>Refresh</Act>
      {data.value === undefined && error.value === undefined && <p>Loading …</p>}
      {groups?.length === 0 && <p>No dead letters.</p>}
      {groups?.map((group) => (
        <Cause key={`${group.handler} ${group.failure}`} group={group} again={again} />
      ))}
      {hidden !== undefined && hidden > 0 && <p>{hidden} more are hidden: SQS shows only ten of each group.</p>}
    </>
  )
}

type Chosen = { readonly action: 'redrive' | 'discard'; readonly planned: number }

function Cause({ group, again }: { readonly group: DeadGroup; readonly again: () => Promise<void> }) {
  const { isDev } = useAbout()
  const { handler, failure, count, firstSince, lastSince, example } = group
  const chosen = useSignal<Chosen | undefined>(undefined)
  const select = { handler, ...(failure === '' ? {} : { failure }) }
  const plan = async (action: Chosen['action']): Promise<void> => {
    const { planned } = await act<RedriveSummary>(action, { select, dryRun: true, reason: 'dry run' })
    chosen.value = { action, planned }
  }
  const args = ['--handler', handler, ...(failure === '' ? [] : ['--failure', failure])]
  return (
    <article>
      <h2>
        {count} × {handler}
      </h2>
      <p class="failure">{failure}</p>
      <p>
        First <Time at={firstSince} />, last <Time at={lastSince} />.{' '}
        <a href={`/events/${example}`}>Show the first event</a>
      </p>
      {isDev ? (
        <>
          <Act run={() => plan('redrive')}>Redrive …</Act> <Act run={() => plan('discard')}>Discard …</Act>
        </>
      ) : (
        <Command args={['redrive', ...args]} />
      )}
      {chosen.value && (
        <Confirm
          chosen={chosen.value}
          run={(reason) => act(chosen.value?.action ?? '', { select, reason })}
          close={async () => {
            chosen.value = undefined
            await again()
          }}
        />
      )}
    </article>
  )
}

type ConfirmProps = {
  readonly chosen: Chosen
  readonly run: (reason: string) => Promise<unknown>
  readonly close: () => Promise<void>
}

/** Asks for confirmation after the dry run, which has counted the dead letters. */
function Confirm({ chosen: { action, planned }, run, close }: ConfirmProps) {
  const dialog = useRef<HTMLDialogElement>(null)
  const reason = useRef<HTMLInputElement>(null)
  useEffect(() => dialog.current?.showModal(), [])
  const confirm = async (): Promise<void> => {
    await run(reason.current?.value ?? '')
    await close()
  }
  return (
    <dialog ref={dialog} aria-labelledby="question" onClose={close}>
      <h2 id="question">
        {action === 'redrive' ? 'Send' : 'Give up'} {planned} {planned === 1 ? 'dead letter' : 'dead letters'}
        {action === 'redrive' && ' again'}?
      </h2>
      <label>
        Reason <input ref={reason} defaultValue="fixed" />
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
