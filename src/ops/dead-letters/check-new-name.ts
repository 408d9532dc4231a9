import type { CheckedSystem } from '../system.ts'
import type { Unchecked } from '../unchecked.ts'
import { consumersNamed } from '../wiring/consumer-of.ts'
import { checkReceiver } from '../wiring/handler-names.ts'
import { readDeployed } from '../wiring/wiring.ts'

/** Checks the new name of a redrive in the consumer whose queue gets the letters. See {@link checkReceiver}. */
export async function checkNewName(
  system: CheckedSystem,
  { from, as }: { readonly from: string; readonly as: string },
  unchecked: Unchecked,
): Promise<readonly string[]> {
  const { consumers } = await readDeployed({ ...system, ledgerTables: [] }, unchecked)
  const owners = (name: string) => consumersNamed(consumers, name)
  // After a consumer was renamed, only an older manifest may lead from the old name to it.
  return checkReceiver(owners(from).length > 0 ? owners(from) : owners(as), as, unchecked)
}
