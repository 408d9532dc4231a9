import { pluralize } from '../base/words.ts'
import { commandLine } from '../ops/command-line.ts'
import { createResumption, type Resumption } from '../ops/holds/resumption.ts'
import { PARKED_REASON } from '../ops/stored-messages/stored-letters.ts'
import { currentDeadline } from './client-settings.ts'
import type { Io } from './io.ts'
import { type Block, commandBlock, printToStderr } from './report.ts'

type ResumptionOptions = {
  readonly systemFlags: string
  /** Whether the command may remove parked events. A redrive would run those that it has not reached. */
  readonly takesParked: boolean
}

/**
 * Runs a `discard` or `forget`, and gives it the time to resume its held groups after a signal. It names the remaining
 * groups as soon as the signal arrives, because a second one kills the process. If any are left, it does so again at the
 * end.
 */
export async function withResumption<Result>(
  io: Io,
  { systemFlags, takesParked }: ResumptionOptions,
  run: (resumption: Resumption) => Promise<Result>,
): Promise<Result> {
  let isAnnounced = false
  const resumption = createResumption((step) => {
    currentDeadline()?.follow(step)
    if (io.signal.aborted && step !== 'ended') announce()
  })

  const print = (text: string): void => {
    const cure = takesParked ? 'To resume groups later, run the same command again.' : redriveParked(resumption)
    printToStderr(io, [text, cure], systemFlags)
  }

  const announce = (): void => {
    const groups = isAnnounced ? 0 : resumption.remaining().length
    if (groups === 0) return

    isAnnounced = true
    const text = `${pluralize(groups, 'held group remains', 'held groups remain')} to be resumed first. A second Ctrl-C stops at once.`
    print(text)
  }

  io.signal.addEventListener('abort', announce)
  try {
    return await run(resumption)
  } finally {
    io.signal.removeEventListener('abort', announce)
    const groups = resumption.remaining().length
    const text = `! ${pluralize(groups, 'held group')} might still be blocked. ${pluralize(resumption.woken(), 'was', 'were')} resumed.`
    if (groups > 0) print(text)
  }
}

/** Repeating the command would resume the groups too, but would also remove what the operator has stopped it for. */
function redriveParked({ remaining }: Resumption): Block {
  const handler = remaining().map(({ name }) => name)
  return [
    'To resume groups later, run this, and then add --yes:',
    commandBlock(commandLine('redrive', [], { handler, failure: PARKED_REASON })),
  ]
}
