import { gunzipSync } from 'node:zlib'
import type { Item } from './dynamo.ts'
import type { Simulator } from './simulator.ts'

/** Returns an item as JSON. If it holds a stored message, that is decompressed so that it can be searched. */
export const textOf = (item: Item = {}): string =>
  JSON.stringify(item.data?.B ? { ...item, data: String(gunzipSync(item.data.B)) } : item)

/** Returns the sort keys of the outbox and ledger items that contain this text. */
export function placesOf({ outbox, ledger }: Pick<Simulator, 'outbox' | 'ledger'>, text: string): string[] {
  return [...outbox.items(), ...ledger.items()].flatMap((item) =>
    textOf(item).includes(text) ? [`${item.sk?.S}`] : [],
  )
}
