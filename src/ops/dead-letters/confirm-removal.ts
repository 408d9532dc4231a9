import { shellQuote } from '../../base/words.ts'
import { confirmRemoval } from '../../ledger/manifests/dynamo-manifests.ts'
import { valuesOf } from '../one-or-many.ts'
import { handlerHistories } from '../wiring/rollbacks.ts'
import { subscribedHandlers } from '../wiring/version-history.ts'
import { readDeployedConsumers } from '../wiring/wiring.ts'
import { readWorkers, type StoredManifest } from '../wiring/workers.ts'
import type { ActionRun } from './letter-run.ts'

/**
 * A discard of all that an absent handler has left confirms its removal, so that it is not awaited. Returns a note for
 * each handler and type that it confirms, or would in a dry run.
 */
export async function confirmRemovals({ system, select, dryRun, unchecked }: ActionRun): Promise<readonly string[]> {
  const { handler, type, all: _, ...narrower } = select
  const [name = ''] = valuesOf(handler)
  if (!name.includes('/') || Object.values(narrower).some((value) => value !== undefined)) return []

  const deployed = await readDeployedConsumers(system, unchecked)
  const consumers = deployed.consumers.map((consumer) => {
    const manifests = consumer.manifests?.map((one): StoredManifest => ({ ...one, ledger: consumer.ledger }))
    return { ...consumer, manifests }
  })

  const notes = new Set<string>()
  for (const versions of [...consumers, ...(await readWorkers(system, deployed, unchecked))]) {
    const absent = handlerHistories(versions).filter((one) => one.isAbsent && one.from !== undefined)
    for (const one of absent.filter((one) => one.name === name && valuesOf(type ?? one.type).includes(one.type))) {
      const own = versions.manifests?.filter((manifest) => subscribedHandlers([manifest], one.type).includes(name))
      // The operator's clock may be behind that of the handler's last run.
      const at = Math.max(system.clock.now(), one.lastSeen)
      for (const manifest of dryRun ? [] : (own ?? []))
        await confirmRemoval(manifest.ledger, manifest, `${name} ${one.type}`, at)
      notes.add(`This confirms that ${name} is gone for good: no alarm fires if it misses ${shellQuote(one.type)}.`)
    }
  }
  return [...notes]
}
