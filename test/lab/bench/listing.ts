import { listDeadLetters } from '../../../src/ops/index.ts'
import { commandName } from '../../support/services/fast-client.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'
import type { Part } from './figure.ts'

const LETTERS = 1000

/** Counts the requests for a list of dead letters, each in a group of its own, while something hides a message. */
export const measureListing: Part = async (say) => {
  say(`${LETTERS} events die`)
  // A group must be able to get a second dead letter.
  const shop = openWiredShop({ handler: { onDeadLetter: 'continue' } })
  for (let n = 1; n <= LETTERS; n++) await shop.write({ key: String(n), group: `g${n}` })
  await shop.run()
  /** `meanwhile` happens when the listing has received all messages that were there. */
  const list = async (atLeast: number, meanwhile?: () => unknown): Promise<number> => {
    const requests: string[] = []
    const counted = <Client extends { readonly send: (command: never) => unknown }>(client: Client): Client => {
      const send = async (command: never): Promise<unknown> => {
        const name = commandName(command)
        const count = requests.filter((earlier) => earlier === name).length + 1
        requests.push(name)
        const answer = await client.send(command)
        if (name === 'ReceiveMessage' && count === LETTERS / 10) await meanwhile?.()
        return answer
      }
      return { ...client, send }
    }
    const { dynamo, sqs } = shop.direct
    const { items } = await listDeadLetters({ ...shop.direct, dynamo: counted(dynamo), sqs: counted(sqs) })
    if (items.length < atLeast) throw new Error(`${items.length} of ${atLeast} dead letters were listed`)
    return requests.length
  }
  const calm = await list(LETTERS)
  const dies = await list(LETTERS + 1, () => shop.order(['late'], `g${LETTERS - 1}`))
  const moved = await list(LETTERS + 2, () =>
    shop.deadLetters.accept({ MessageBody: 'moved', MessageGroupId: 'shop/g1', MessageDeduplicationId: 'moved' }),
  )
  shop.deadLetters.receive(1)
  const read = await list(LETTERS + 1)
  const times = (key: string, what: string, count: number) => ({
    key,
    label: `  times as many if ${what}`,
    value: count / calm,
    bound: { atMost: 2 },
  })
  return [
    { key: 'listingRequests', label: 'list 1,000 dead letters: requests', value: calm, bound: { atMost: 300 } },
    times('listingWhileOneDies', 'one more dies meanwhile', dies),
    times('listingWhileOneIsMoved', 'SQS moves a message there meanwhile', moved),
    times('listingWhileOneIsRead', 'somebody else holds a message', read),
  ]
}
