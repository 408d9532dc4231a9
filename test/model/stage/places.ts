import { gunzipSync } from 'node:zlib'
import type { Item } from './dynamo.ts'
import type { Stage } from './stage.ts'

/** An item as text, with the message of a letter unpacked. */
export const textOf = (item: Item = {}): string =>
  JSON.stringify(item.data?.B ? { ...item, data: String(gunzipSync(item.data.B)) } : item)

/** The items of both tables that contain this text. */
export function placesOf({ outbox, ledger }: Pick<Stage, 'outbox' | 'ledger'>, text: string): string[] {
  return [...outbox.items(), ...ledger.items()].flatMap((item) =>
    textOf(item).includes(text) ? [`${item.sk?.S}`] : [],
  )
}
