import { OutboxError } from '../../base/errors.ts'
import { invalidEvent } from '../../event/validate.ts'
import type { Call } from '../call.ts'
import { describeInvalidUpdate } from './invalid-updates.ts'
import { isWatched } from './local-watch.ts'

/**
 * What a template literal makes of a missing value or an object. That bug shows in each run, and so in the first test.
 * On AWS, such a name is accepted, because real names can contain the word.
 */
const STRINGIFIED = /(?<![a-z\d])undefined(?![a-z\d])|\[object Object\]/

const NAMES = ['key', 'group', 'timer'] as const

type Names = { readonly [Name in (typeof NAMES)[number]]?: string }

/** Under the test kit and `dev`, throws for a call that would pass there, and then fail or lose events on AWS. */
export function refuseLocally({ request, drafts, cancels }: Call): void {
  if (!isWatched()) return

  for (const { event, path } of drafts) checkNames(event, path)
  for (const [n, cancel] of cancels.entries()) checkNames(cancel, `cancels[${n}]`)

  for (const [n, write] of request.writes.entries()) {
    const path = `writes[${n}]`
    const [mistake] = describeInvalidUpdate(write)
    if (mistake !== undefined)
      throw new OutboxError('INVALID_TRANSACTION', `Not sent: ${path} ${mistake}`, { details: { path } })
  }
}

function checkNames(names: Names, path: string): void {
  for (const name of NAMES) {
    const [found] = STRINGIFIED.exec(names[name] ?? '') ?? []
    if (found !== undefined)
      throw invalidEvent(
        `${path}.${name}`,
        `contains "${found}", so different events would share it. Check the values that you build it from. Only the test kit and \`dev\` check this`,
      )
  }
}
