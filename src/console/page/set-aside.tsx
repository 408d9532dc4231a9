import { lettersText } from '../../ops/format.ts'
import { releaseCommand } from '../../ops/holds/release-advice.ts'
import type { Resolved } from '../views/api.ts'
import { postAction } from './api-client.ts'
import { ConfirmDialog, openDialog } from './confirm-dialog.tsx'
import { confirmSeen } from './confirm-seen.ts'
import { ActionButton, Command, useAbout } from './parts.tsx'

type SetAsideProps = {
  /** A handler that holds groups, although it is no longer deployed. */
  readonly handler: string
  /** Called when the dialog has closed. */
  readonly again: () => Promise<void>
}

/** Offers to let the handler's groups go on. For a deployed system, it shows the CLI command instead of a button. */
export function SetAside({ handler, again }: SetAsideProps) {
  const { isDev } = useAbout()
  const request = { select: { handler }, setAside: true }

  const close = (): void => {
    openDialog.value = undefined
    void again()
  }

  const dryRun = async (): Promise<void> => {
    const plan = await postAction<Resolved>('redrive', { ...request, dryRun: true })
    const { planned, counts, parked } = plan
    const confirm = async (reason: string | undefined): Promise<void> => {
      await confirmSeen('redrive', { ...request, reason }, plan, 'set aside')
      close()
    }

    openDialog.value = (
      <ConfirmDialog
        question={planned === 0 ? 'Nothing would be set aside' : `Set ${lettersText(planned, counts, parked)} aside?`}
        action="Set aside"
        isEmpty={planned === 0}
        needsReason={false}
        confirm={confirm}
        close={close}
      >
        <p>They stay dead letters, and the later events of their groups run without this handler.</p>
      </ConfirmDialog>
    )
  }

  if (!isDev) return <Command args={releaseCommand({ step: 'set-aside', handler })} />
  return <ActionButton run={dryRun}>Set aside …</ActionButton>
}
