import { type Clock, ENDED } from '../base/clock.ts'
import { errorName } from '../base/errors.ts'
import { omitUndefined } from '../base/options.ts'
import type { Logger } from '../base/telemetry.ts'
import { type ConsumerDeclaration, type ConsumerOutline, emittedTypes, outlineOf } from '../deployment/declaration.ts'
import { sha256 } from '../event/event.ts'
import { type DeclaredLimit, MANIFEST_EVERY_MS, type Running } from '../ledger/dynamo-manifests.ts'
import type { CompleteLedger } from './complete-ledger.ts'
import { rateNamed } from './rate-limit-option.ts'
import type { Registry } from './registry.ts'

const described = new WeakMap<ConsumerDeclaration, Running>()

/** The outline of a consumer or worker, and its version. The order of handlers and types changes neither. */
export function describeRunning(declaration: ConsumerDeclaration): Running {
  let running = described.get(declaration)
  if (running === undefined) {
    const outline = sorted(outlineOf(declaration))
    // `emits` does not change which events a consumer owes, so it makes no new version.
    const hashed = JSON.stringify(outline, (key, value) => (key === 'emits' ? undefined : value))
    running = { outline, version: sha256(hashed).slice(0, 10) }
    described.set(declaration, running)
  }
  return running
}

function sorted(outline: ConsumerOutline): ConsumerOutline {
  const handlers = [...Map.groupBy(outline.handlers, ({ name }) => name)]
    .sort(([one], [other]) => (one < other ? -1 : 1))
    .map(([name, same]) => ({
      name,
      types: same.flatMap(({ types }) => types).sort(),
      ...omitUndefined({ emits: emittedTypes(same) }),
    }))
  return { ...outline, handlers, ignore: outline.ignore.toSorted() }
}

type ManifestDependencies = { readonly ledger: CompleteLedger; readonly clock: Clock; readonly logger: Logger }

/** Stores the manifest if that is due. Never rejects: after a failure, the next call tries again. */
export type ManifestWriter = (dependencies: ManifestDependencies, queueUrl?: () => string | undefined) => Promise<void>

function limitsOf({ name, handlers }: Registry): readonly DeclaredLimit[] | undefined {
  const limits = handlers.flatMap((one) => {
    if (one.rateLimit === undefined) return []
    const handler = `${name}/${one.name}`
    const isForAll = one.rateLimit.key === undefined && !('when' in one)
    return [{ handler, types: one.types, limit: rateNamed(handler, one.rateLimit), isForAll }]
  })
  return limits.length === 0 ? undefined : limits
}

export function createManifestWriter(declaration: Registry): ManifestWriter {
  const limits = limitsOf(declaration)
  let quietUntil = 0
  return async ({ ledger, clock, logger }, queueUrl) => {
    try {
      await ledger.noteManifest({
        ...describeRunning(declaration),
        ...omitUndefined({ queueUrl: queueUrl?.(), limits }),
      })
    } catch (error) {
      if (clock.now() < quietUntil) return
      quietUntil = clock.now() + MANIFEST_EVERY_MS
      const fields = { reason: errorName(error), table: ledger.tableName }
      logger.warn(
        'the list of handlers was not stored, so `verify` may not know them; it needs dynamodb:UpdateItem',
        fields,
      )
    }
  }
}

/** How long an invocation that has finished its batch waits for its manifest, in ms. */
const LAST_WAIT_MS = 1000

/** Lambda freezes a process after its answer. So wait for the write, but never let the function time out for it. */
export async function awaitManifest(writing: Promise<unknown>, clock: Clock, deadline: number): Promise<void> {
  const timer = new AbortController()
  const limit = clock.sleep(Math.max(0, Math.min(LAST_WAIT_MS, deadline - clock.now())), timer.signal)
  await Promise.race([writing, limit.catch(() => {})])
  timer.abort(ENDED)
}
