import { gzipSync } from 'node:zlib'
import { VERIFIER_PK } from '../../table/definition.ts'
import type { HistoryEntry } from '../../table/history.ts'
import { numberValue, updateItem } from '../store/dynamo-update.ts'
import { readVerifierItem, VERIFIER_FORMAT } from '../store/dynamo-verifier-items.ts'
import type { CheckedSystem } from '../system.ts'
import { createPageWriter, readPages, releasePages } from './dynamo-loss-pages.ts'
import type { Findings } from './findings.ts'
import type { KeptLosses } from './kept-losses.ts'
import type { Pass } from './pass.ts'

/** What the verifier of one Region knows. Times are in ms since 1970. */
export type VerifierState = {
  /** When it first ran. */
  readonly since: number
  /** They stay until they are handled or accepted. */
  readonly losses: KeptLosses
  /** Its last whole pass. */
  readonly last?: Pick<Findings, 'checked' | 'waiting' | 'unknown'> & {
    /** Absent if an older version has made it. */
    readonly lookedUp?: number
    readonly began: number
    readonly ended: number
    readonly unchecked: readonly string[]
    /** The names of the consumers that it knew. */
    readonly consumers: readonly string[]
    /** What it could see of them. Absent after an operator has accepted losses. */
    readonly sight?: string | undefined
  }
  /** The pass in progress, and the new losses that it has found. */
  readonly running?: { readonly pass: Pass; readonly found: KeptLosses } | undefined
  /** Who has last accepted losses. For one without an id or a ledger, this is the only note. */
  readonly accepted?: Omit<HistoryEntry, 'action'>
}

export type StoredState = {
  readonly state: VerifierState
  /** 0: there is none yet. */
  readonly revision: number
  /** The keys of the items that have its further losses. */
  readonly pages?: readonly string[]
}

/** It lists the first 1,000 losses, and counts the others. Throws as {@link readVerifierItem} does. */
export const readVerifierState = readVerifierItem<VerifierState>

/** As {@link readVerifierState}, but it lists all losses. Only such a state may be written back. */
export async function readWholeState(system: CheckedSystem): Promise<StoredState | undefined> {
  const stored = await readVerifierState(system)
  if (stored === undefined) return undefined
  const { state, revision } = stored
  const pages: string[] = []
  return { state: await mapLosses(state, (losses) => readPages(system, losses, pages)), revision, pages }
}

async function mapLosses(
  state: VerifierState,
  map: (losses: KeptLosses) => Promise<KeptLosses>,
): Promise<VerifierState> {
  const { losses, running } = state
  return {
    ...state,
    losses: await map(losses),
    ...(running && { running: { ...running, found: await map(running.found) } }),
  }
}

/** Replaces the state that was read. Undefined if another process has written since. */
export async function writeVerifierState(
  system: CheckedSystem,
  { revision, pages: before = [] }: StoredState,
  state: VerifierState,
): Promise<StoredState | undefined> {
  const { dynamo, outboxTable } = system
  const pages: string[] = []
  const packed = await mapLosses(state, createPageWriter(system, { revision, before, pages }))
  const other = await updateItem(dynamo, {
    tableName: outboxTable,
    key: { pk: VERIFIER_PK, sk: await dynamo.config.region() },
    set: {
      v: { N: VERIFIER_FORMAT },
      revision: numberValue(revision + 1),
      state: { B: gzipSync(JSON.stringify(packed)) },
    },
    ...(revision === 0
      ? { condition: 'attribute_not_exists(#revision)' }
      : { condition: '#revision = :read', values: { ':read': numberValue(revision) } }),
  })
  if (other !== undefined) return undefined
  await releasePages(
    system,
    before.filter((key) => !pages.includes(key)),
  )
  return { state, revision: revision + 1, pages }
}
