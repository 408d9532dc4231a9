import { on } from '../../../src/consumer/index.ts'

/** Another service that handlers call. It starts with an outage. */
export function createProvider() {
  const provider = {
    isDown: true,
    calls: 0,
    /** As `handler key`. */
    done: [] as string[],
    handler: (name: string, options: Parameters<typeof on>[3] = { maxAttempts: 1 }, type = 'order.placed') =>
      on(
        type,
        name,
        ({ key, data }) => {
          provider.calls += 1
          if (provider.isDown) throw new Error(`the provider answered 503 to ${JSON.stringify(data).slice(0, 40)}`)
          provider.done.push(`${name} ${key}`)
        },
        options,
      ),
  }
  return provider
}

/** A bank whose 502 does not say whether it has paid. Only its statement does. */
export function createBank() {
  const bank = {
    /** When it fails for an order. */
    faults: new Map<string, 'before paying' | 'after paying'>(),
    /** The cents that it has paid, by order. */
    statement: {} as Record<string, number>,
    pay: async (orderId: string, cents: number): Promise<void> => {
      const fault = bank.faults.get(orderId)
      if (fault !== 'before paying') bank.statement[orderId] = (bank.statement[orderId] ?? 0) + cents
      if (fault !== undefined) throw new Error('the bank answered 502')
    },
  }
  return bank
}
