import { onTestFinished } from 'vitest'
import { on } from '../../src/handler/handler.ts'
import { createFakeDynamo } from '../../src/testing/dynamodb/fake-dynamo.ts'
import { openOnCall, type Service } from './on-call.ts'

type Options = Partial<Service> & {
  readonly fifo?: boolean
  readonly names?: readonly string[]
  readonly handler?: { maxAttempts?: number; onDeadLetter?: 'hold' }
}

/** The consumer `c` in memory. Its handlers fail while `fails` says so, and list what they have finished. */
export async function openFailingShop({ fifo = true, names = ['pay'], handler, ...service }: Options = {}) {
  const shop = {
    fails: (_run: string): boolean => true,
    /** As `handler key`. */
    done: [] as string[],
    /** Returns the name and text of an error with which DynamoDB answers. */
    refuses: (_action: string, _input: { TableName?: string; IndexName?: string }): readonly [string, string] | false =>
      false,
  }
  const named = (name: string) =>
    on(
      'order.placed',
      name,
      ({ key, data }) => {
        if (shop.fails(`${name} ${key}`)) throw new Error(`refused ${JSON.stringify(data).slice(0, 40)}`)
        shop.done.push(`${name} ${key}`)
      },
      { maxAttempts: 1, ...handler },
    )
  const fake = createFakeDynamo({
    failRequest: (action, input) => {
      const [name, message] = shop.refuses(action, input) || []
      return name === undefined ? undefined : { code: name, message: message ?? '', status: 400 }
    },
  })
  const world = await openOnCall(fake.client, { c: { handlers: names.map(named), ...service } }, { fifo })
  onTestFinished(world.stop)
  /** Writes events with these keys, and delivers them. Returns their ids. */
  const order = async (keys: readonly (string | number)[], group?: string) => {
    const ids = []
    for (const key of keys) ids.push(await world.write({ key: String(key), group, data: `secret-${key}!` }))
    await world.run()
    return ids as [string, string, string, ...string[]]
  }
  const fix = () => {
    shop.fails = () => false
  }
  return Object.assign(shop, world, { fake, named, order, fix, rows: fake.table(world.ledger.tableName) })
}

export const upTo = (last: number, first = 1) => Array.from({ length: last - first + 1 }, (_, n) => first + n)
