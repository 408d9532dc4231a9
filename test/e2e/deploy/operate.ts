import assert from 'node:assert/strict'
import { PurgeQueueCommand, SQSClient } from '@aws-sdk/client-sqs'
import { SOURCE } from '../../../examples/shop/src/events.ts'
import { PAYMENT_MS } from '../../../examples/shop/src/payment.ts'
import { systemClock } from '../../../src/base/clock.ts'
import type { DeadGroup, OutboxStatus, RedriveSummary, ReplaySummary, VerifyResult } from '../../../src/ops/index.ts'
import { TIME_LIMITS } from './clients.ts'
import { whileDisabled } from './mappings.ts'
import { killRepeatedly, outbox } from './outbox-command.ts'
import { follow } from './pages.ts'
import { deleteShopItem, expectEffects, output, putShopItem, requestMails, resourceId } from './sample.ts'
import { eventually, untilQueueHasChanged } from './shell.ts'

const MAILS = 100
/** The longest time from disabling the mapping to the purge. */
const PURGE_MS = 90_000
const HANDLER = 'shop/send-confirmation'
const REDRIVE = ['redrive', '--all', '--yes', '--by', 'ann']
/** Every mail of the order `bulk`, asked for that many times. */
const mailsAsked = (times: number) => ({ bulk: Array(MAILS).fill(`MAIL ${times}`).join(', ') })

type Listed = { readonly groups: readonly DeadGroup[]; readonly total: number }

/** The functions give up 100 events, because their mails are blocked. */
export async function dieAHundredTimes(): Promise<void> {
  await putShopItem('BLOCKED#bulk')
  const keys = Array.from({ length: MAILS }, (_, n) => `bulk-${n}`)
  await requestMails('bulk', keys)
  await eventually('the dead letters', async () => {
    const { groups } = (await outbox<Listed>('dead-letters')).json
    assert.deepEqual(
      groups.map(({ handler, failure, count }) => ({ handler, failure, count })),
      [{ handler: HANDLER, failure: 'the mail service refuses this address', count: MAILS }],
    )
  })
  await deleteShopItem('BLOCKED#bulk')
}

/**
 * The queue is purged three times. `verify` repairs the first loss, and `replay --missing` the second. A later event
 * overtakes the third, so that needs `--out-of-order`.
 */
export async function repairPurgedQueue(shop: string): Promise<void> {
  const repaired = 'MAIL 1, MAIL 1, MAIL 1'
  await purgeMails('lost')
  await follow('docs/operate/lost-events.md#after-a-queue-was-purged', shop)
  await expectEffects({ ...mailsAsked(2), lost: repaired })
  await purgeMails('purged')
  await follow('docs/guides/changes.md#send-missed-events', shop)
  await expectEffects({ ...mailsAsked(2), lost: repaired, purged: repaired })

  const effects = { ...mailsAsked(2), lost: repaired, purged: repaired, later: 'MAIL 1' }
  await purgeMails('overtaken', 'overtaken')
  await requestMails('later', ['later-1'], systemClock, 'overtaken')
  await expectEffects(effects)
  await eventually('the repair to keep the overtaken events', async () => {
    const { planned } = (await outbox<VerifyResult>('verify', '--after-seconds', '0', '--repair')).json
    assert.equal(planned?.unrepaired?.overtaken, 3)
  })
  await follow('docs/operate/lost-events.md#repair-events-out-of-order', shop)
  await expectEffects({ ...effects, overtaken: repaired })
}

/** The consumer stands still, and somebody purges its queue with three mails of this order. */
async function purgeMails(order: string, group?: string): Promise<void> {
  const [UUID, QueueUrl] = [await resourceId('OrdersMapping'), await output('OrdersQueue')]
  await untilNoTimerIsNear()
  await whileDisabled(UUID, async () => {
    await requestMails(order, [`${order}-1`, `${order}-2`, `${order}-3`], systemClock, group)
    await eventually('the events to be relayed', async () => {
      const { pending, consumers } = (await outbox<OutboxStatus>('status')).json
      return pending.count === 0 && consumers.some(({ queue }) => queue.visible === 3)
    })
    await new SQSClient(TIME_LIMITS).send(new PurgeQueueCommand({ QueueUrl }))
    await untilQueueHasChanged()
  })
}

/** The timer of an unpaid order would be purged with the mails. */
async function untilNoTimerIsNear(): Promise<void> {
  const isQuiet = async (): Promise<boolean> => {
    const { scheduled, pending, consumers } = (await outbox<OutboxStatus>('status')).json
    const isEmpty = pending.count === 0 && consumers.every(({ queue }) => queue.visible + queue.inFlight === 0)
    return isEmpty && (scheduled.nextAt ?? Infinity) > systemClock.now() + PURGE_MS
  }
  await eventually('the timers that are nearly due', isQuiet, PAYMENT_MS / 1000)
}

/** A redrive reads much before it changes anything. So these kills are at its first two sends. */
export const killRedrives = (): Promise<string> => killRepeatedly(REDRIVE, 2, 'SendMessage')

export async function redriveAll(): Promise<string> {
  await eventually('the messages that killed commands have hidden', async () => {
    const { consumers } = (await outbox<OutboxStatus>('status')).json
    return consumers.every(({ deadLetters }) => deadLetters.inFlight === 0)
  })
  const { code, json } = await outbox<RedriveSummary>(...REDRIVE)
  assert.deepEqual([code, json.kept, json.left, json.hidden], [0, 0, 0, 0])
  assert(json.done < MAILS, 'the killed redrives have sent some events')
  await expectEffects(mailsAsked(1))
  await eventually('no dead letters', async () => (await outbox<Listed>('dead-letters')).json.total === 0)
  return `${json.done} were left for the last run`
}

export async function replayAll(): Promise<string> {
  const type = ['--source', SOURCE, '--type', 'order.confirmation-requested', '--handler', HANDLER]
  const replay = ['replay', ...type, '--force', '--per-second', '1000', '--yes', '--by', 'ann']
  const killed = await killRepeatedly(replay, 20)
  const { code, json } = await outbox<ReplaySummary>(...replay)
  assert.deepEqual([code, json.whole], [0, true])
  await expectEffects(mailsAsked(2))
  return `${json.replayed} events by the last run; ${killed}`
}
