import type { UnknownReason } from '../wiring/recipients.ts'
import { count, shellWord } from '../words.ts'
import type { Findings, OvertakenGroup } from './findings.ts'
import type { UnrepairedReason } from './repair.ts'
import type { VerifyResult } from './verify.ts'

/* How the command and the console say a result of `verify`. This file also runs in the browser. */

const UNKNOWN = {
  'other-destination': 'went to a bus, or to a queue of no known consumer',
  'not-recorded':
    'are not sent to all destinations yet, or the relay has not stored where they went: it is an older one, or its log says why',
  except: 'are for a consumer in --except',
  denied: 'are in a ledger that you may not read',
  'too-old': 'are older than the ledger remembers',
  decoded: 'get their id and type from `decode`',
  ignored: 'have a type that one version ignores and another one handles',
} satisfies Record<UnknownReason, string>

const UNREPAIRED = {
  removed: 'the deployment no longer has the handler. Deploy it again, or accept the loss with --accept',
  gone: 'the outbox table no longer has the event. Accept the loss with --accept',
  refused: 'the queue did not accept the event, or an earlier one of its group',
} satisfies Record<UnrepairedReason, string>

export function deliveries(amount: number): string {
  return count(amount, 'delivery', 'deliveries')
}

export function unknownTexts({ unknownBecause = {} }: Findings): readonly string[] {
  return Object.entries(unknownBecause).map(
    ([why, amount]) => `Cannot be followed: ${amount.toLocaleString('en')} (they ${UNKNOWN[why as UnknownReason]}).`,
  )
}

export function skippedTexts({ skipped }: Findings): readonly string[] {
  return Object.entries(skipped).map(
    ([handler, events]) =>
      `${handler} did not get ${count(events, 'event')} that a version without it took. To send such events, use \`replay --missing --handler ${handler}\` with their --source.`,
  )
}

export function unrepairedTexts({ unrepaired = {} }: VerifyResult): readonly string[] {
  return Object.entries(unrepaired).map(
    ([why, amount]) => `${amount} not sent: ${UNREPAIRED[why as UnrepairedReason]}.`,
  )
}

/** The replay that restores the newest state of a group after a repair, without `dynamodb-outbox` in front. */
export function restoreCommand({ consumer, source, group, handlers }: OvertakenGroup): string {
  const into = handlers.every((name) => name.startsWith(`${consumer}/`)) ? '' : ` --into ${shellWord(consumer)}`
  return `replay --source ${shellWord(source)} --group ${shellWord(group)} --handler ${handlers.join(' ')}${into} --again --yes`
}
