import type { CheckedSystem } from '../system.ts'
import type { Unchecked } from '../unchecked.ts'
import { consumersNamed } from '../wiring/consumer-of.ts'
import { checkReceiver } from '../wiring/handler-names.ts'
import { readDeployed } from '../wiring/wiring.ts'

/**
 * For `redrive --as`, checks that the consumer that will receive the messages has a handler with the new name. See
 * {@link checkReceiver}.
 */
export async function checkNewName(
  system: CheckedSystem,
  { from, as }: { readonly from: string; readonly as: string },
  unchecked: Unchecked,
): Promise<readonly string[]> {
  const { consumers } = await readDeployed({ ...system, ledgerTables: [] }, unchecked)
  const owners = (name: string) => consumersNamed(consumers, name)
  // Find the consumer by the old handler name, or else by the new one. If the consumer itself was renamed, its old name
  // may no longer be recorded.
  return checkReceiver(owners(from).length > 0 ? owners(from) : owners(as), as, unchecked)
}
