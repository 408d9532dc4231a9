import { pluralize } from '../../base/words.ts'
import { commandLine } from '../command-line.ts'
import type { InternalConcern } from '../notice.ts'
import type { RenamedHandler } from './renamed-handlers.ts'

/* Words the next step of a rename. It prints no `discard`, because people paste what `status` prints. */

const GUIDE = '"Rename a handler" in docs/guides/changes.md'

/** Returns nothing while the old name has only retries that are still to come. */
export function renameConcerns(handler: RenamedHandler): readonly InternalConcern[] {
  const { name, newNames, stored, open, late, next } = handler
  if (late === 0 && (next.step === 'wait' || next.step === 'discard')) return []

  const events = pluralize(stored + open, 'unfinished event')
  const successors = new Intl.ListFormat('en').format(newNames)
  const { text, command } = stepText(handler)
  const concern = {
    text: `${name} is no longer deployed, and has ${events}. If ${successors} ${newNames.length === 1 ? 'does' : 'do'} its work now, ${text}. Otherwise follow "Remove a handler" or "Roll back" there`,
    command,
  }
  // Without late retries, this only explains dead letters that another concern counts.
  return [late > 0 ? { kind: 'late', ...concern } : { kind: 'dead', about: 'dead-letter', ...concern }]
}

function stepText({ name, newNames, next }: RenamedHandler): { readonly text: string; readonly command: string } {
  const list = commandLine('list', [], { state: 'retrying', handler: name })
  switch (next.step) {
    case 'move':
      return {
        text: `move its dead letters and parked events with --as, as in step 2 of ${GUIDE}`,
        command: commandLine('redrive', [], { handler: name, as: newNames[0] }),
      }
    case 'redrive':
      return {
        text: `redrive the dead letters of ${next.handlers.join(' and ')}, as in step 3 of ${GUIDE}`,
        command: commandLine('redrive', [], { handler: next.handlers }),
      }
    case 'wait':
      return { text: `wait until its retries have come due and are handled, and then finish ${GUIDE}`, command: list }
    case 'discard':
      return {
        text: `check with \`show\` that they are handled, and discard them, as in step 4 of ${GUIDE}`,
        command: list,
      }
  }
}
