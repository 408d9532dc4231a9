import type { ExitCode } from './harness/shell.ts'
import type { Shop } from './harness/shop.ts'

/** Opens a section whose numbered steps have their commands inside the sentences. */
export async function readSteps(shop: Shop, section: string) {
  const { says } = await shop.read(section)
  const type = (line: string, code?: ExitCode) => {
    says(`\`npx dynamodb-outbox ${line}\``)
    return shop.type(line, code)
  }
  return { says, type }
}
