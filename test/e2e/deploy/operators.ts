import assert from 'node:assert/strict'
import { SetQueueAttributesCommand, SQSClient } from '@aws-sdk/client-sqs'
import { systemClock } from '../../../src/base/clock.ts'
import type { EventView, OutboxStatus } from '../../../src/ops/index.ts'
import { TIME_LIMITS } from './clients.ts'
import { currentRegion } from './login.ts'
import { outbox } from './outbox-command.ts'
import { follow } from './pages.ts'
import { deleteShopItem, expectEffects, output, putShopItem, requestMails } from './sample.ts'
import { eventually, type, untilQueueHasChanged } from './shell.ts'
import { table as tableNamed } from './things.ts'

/** The id that the pages print. */
const ID = '3fa9c1d2-0000-4000-8000-000000000000'

/** Makes the event of an order too long for the queue, when that takes only 1024 bytes. */
const LONG = 'long'.repeat(200)

/** The sample's names for the event and the handler of the runbook's fan-out. */
const FAN_OUT = { 'campaigns spring': 'shop order/20', 'mail/send': 'shop/send-confirmation' }

/** The sample's names for the handlers that the guide to changes renames or splits. `shop/confirm` is not deployed. */
const CHANGED = {
  'shop/take-payment': 'shop/send-confirmation',
  'shop/notify --': 'shop/confirm --',
  'shop/notify': 'shop/send-confirmation',
  'shop/send-mail': 'shop/send-confirmation',
  'shop/send-sms': 'shop/cancel-unpaid',
}

/** For the pages that print a redrive only as a dry run. */
const CONFIRMED = { ' redrive ': ' redrive --yes ' }

/** The page shows this dry run for a handler that is not `replayable`. */
const REFUSED_REPLAY = 'npx dynamodb-outbox replay --source shop --handler shipping/prepare-parcel --scan'

/** Follows the pages for operators, each section when something is wrong that it is about. */
export async function followPagesForOperators(shop: string): Promise<void> {
  await followAboutDeadLetters(shop)
  await followAboutDeadRows(shop)
  await followAboutFanOut(shop)

  const [table, ledger, relay] = [await output('OutboxTable'), await output('OrdersLedger'), await output('Relay')]
  const names = { '<relay>': relay, '<outbox table>': table, '<ledger table>': ledger, '<table>': 'outbox' }
  // These create the tables `outbox` and `ledger`. The runbook deletes the first one.
  await follow('docs/reference/own-resources.md', `${shop}/own-resources`)
  await follow('docs/guides/workers.md', `${shop}/workers`)
  await follow('docs/guides/several-stacks.md', `${shop}/several-stacks`, {
    'eu-central-1': await currentRegion(),
  })
  await follow('docs/operate/restore.md', shop, names)
  await tableNamed('restored').remove()
  await follow('docs/operate/runbook.md', shop, { ...names, ...FAN_OUT })
  await tableNamed('ledger').remove()

  await follow('docs/operate/status.md', shop)
  await follow('docs/operate/dead-letters.md', shop)
  await assert.rejects(type(`${REFUSED_REPLAY} --yes`, shop), /Nothing was sent.*`replayable: true`/s)
  await follow('docs/operate/replay.md', shop, { [REFUSED_REPLAY]: `${REFUSED_REPLAY} --force` })
  const queues = [await output('OrdersQueue'), await output('OrdersDeadLetterQueue')]
  await follow('docs/reference/commands.md', shop, {
    'shop-ledger,shop.fifo,shop-dead.fifo': [ledger, ...queues.map((url) => url.split('/').at(-1))].join(),
    'shop-handlers': await output('ShopHandlers'),
    '--outbox-table outbox --relay outbox-relay': `--outbox-table ${table} --relay ${relay}`,
    'outbox-sweeper': await output('Sweeper'),
  })
  await follow('docs/reference/deployment.md#split-a-handlers-events-by-time', shop, { ...CONFIRMED, 'mail/': 'shop/' })
  await follow('docs/guides/changes.md', shop, { ...CONFIRMED, ...CHANGED })
  // An earlier replay has sent the mail again, and one of these commands has prepared the parcel again.
  await expectEffects({ 'ann-1': 'MAIL 2, ORDER, PARCEL 2, RESERVATION reserved' })
}

const expectDead = (total: number): Promise<void> =>
  eventually(`${total} dead letters`, async () => {
    assert.equal((await outbox<{ readonly total: number }>('dead-letters')).json.total, total)
  })

/** The mail for one order can never be sent. For another one, the cause is fixed. */
async function followAboutDeadLetters(shop: string): Promise<void> {
  for (const order of ['order/17', 'order/18']) await putShopItem(`BLOCKED#${order}`)
  await requestMails('order/17', ['order/17'], { ...systemClock, id: () => ID }, 'customer-9')
  await requestMails('order/18', ['order/18'])
  await expectDead(2)
  await deleteShopItem('BLOCKED#order/18')
  await follow('docs/operate/dead-letters.md#redrive-the-events', shop)
  await expectEffects({ 'order/18': 'MAIL 1' })
  await expectDead(1)
  await follow('docs/operate/runbook.md#newdeadletters-deadletters', shop)
  await expectDead(0)
  await eventually('empty queues, so that no data can remain in them', async () => {
    const { consumers } = (await outbox<OutboxStatus>('status')).json
    return consumers.every(({ queue }) => queue.visible + queue.inFlight === 0)
  })
  await follow('docs/operate/forget.md', shop)
}

/** The queue refuses a long event, until it takes messages of any length again. */
async function followAboutDeadRows(shop: string): Promise<void> {
  const QueueUrl = await output('OrdersQueue')
  const limit = async (MaximumMessageSize: string) => {
    await new SQSClient(TIME_LIMITS).send(
      new SetQueueAttributesCommand({ QueueUrl, Attributes: { MaximumMessageSize } }),
    )
    await untilQueueHasChanged()
  }
  await limit('1024')
  await requestMails(LONG, ['order/19'])
  await expectDead(1)
  await limit('1048576')
  await follow('docs/operate/runbook.md#newdeadrows-deadrows', shop)
  await expectEffects({ [LONG]: 'MAIL 1' })
}

/** The mail cannot be sent until the stop, so its event is still unfinished then. */
async function followAboutFanOut(shop: string): Promise<void> {
  await putShopItem('BLOCKED#order/20')
  await requestMails('order/20', ['order/20'])
  await follow('docs/operate/runbook.md#stop-a-fan-out', shop, FAN_OUT)
  await deleteShopItem('BLOCKED#order/20')
  const { handlers, owedBy } = (await outbox<EventView>('show', 'shop', 'order/20')).json
  assert.deepEqual(
    [handlers.map(({ name, closed }) => `${name} ${closed}`), owedBy],
    [['shop/send-confirmation discarded'], []],
  )
}
