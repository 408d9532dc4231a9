import type { BatchGetItemOutput } from '@aws-sdk/client-dynamodb'
import { asks, type Wire } from './wire.ts'

/** Lets a consumer run without the list of versions, as releases before 0.18.0 did. Returns a function that ends this. */
export function hideVersions(wire: Wire): () => void {
  const ends = [
    wire.always(asks('UpdateItem', '! versions'), async () => ({})),
    wire.always(asks('BatchGetItem', '! versions'), async (send) => {
      const { Responses = {} } = (await send()) as BatchGetItemOutput
      const shown = Object.entries(Responses).map(([table, items]) => [
        table,
        items.filter(({ sk }) => !sk?.S?.startsWith('! versions')),
      ])
      return { Responses: Object.fromEntries(shown) }
    }),
  ]
  return () => {
    for (const end of ends) end()
  }
}
