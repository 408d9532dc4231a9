import type { Simulator } from '../../simulator/simulator.ts'
import type { Order } from './stack.ts'

/** A committed write of a handler. `text` is `<effect> <name>`, such as `charge o7`. */
export type Effect = Order & { readonly effect: string; readonly text: string; readonly at: number }

export type EffectRecord = ReturnType<typeof createRecord>

/** What should happen, and what has happened. It reads neither the outbox table nor a ledger. */
export function createRecord({ data, scheduler }: Simulator) {
  const owed = new Set<string>()
  const effects: Effect[] = []
  let writes = 0
  const note = (effect: string, order: Order): void =>
    void effects.push({ ...order, effect, text: `${effect} ${order.name}`, at: scheduler.now() })
  data.onChange(({ after }) => after?.effect?.S && note(after.effect.S, JSON.parse(after.order?.S ?? '')))
  return {
    /** The texts of the effects that must happen. */
    owed,
    effects,
    /** Records an effect of code that has no `ctx.commit`. */
    note,
    /** An item for `ctx.commit`. The effect counts if its transaction succeeds. */
    write: (effect: string, order: Order) => {
      const key = { pk: { S: `effect ${++writes}` }, sk: { S: '-' } }
      return {
        Put: { TableName: 'data', Item: { ...key, effect: { S: effect }, order: { S: JSON.stringify(order) } } },
      }
    },
    /** `late`: it first happened after the same effect of a later event of its group. */
    compare: (): { twice: string[]; never: string[]; late: string[] } => {
      const seen = new Set<string>()
      const newest = new Map<string, number>()
      const twice: string[] = []
      const late: string[] = []
      for (const { effect, text, group, n } of effects) {
        const lane = `${effect} ${group}`
        if (seen.has(text)) twice.push(text)
        else if (group !== undefined && n < (newest.get(lane) ?? 0)) late.push(text)
        else newest.set(lane, n)
        seen.add(text)
      }
      return { twice, late, never: [...owed].filter((text) => !seen.has(text)) }
    },
  }
}
