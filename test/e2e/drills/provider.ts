import { on } from '../../../src/consumer/index.ts'

/** Another service that handlers call. It starts with an outage. */
export function createProvider() {
  const provider = {
    isDown: true,
    calls: 0,
    /** As `handler key`. */
    done: [] as string[],
    handler: (name: string, options: { maxAttempts?: number } = { maxAttempts: 1 }, type = 'order.placed') =>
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
