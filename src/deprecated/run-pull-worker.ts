import { invalidSetting, withInherited } from '../base/options.ts'
import { upgradeLegacyOptions } from '../handler/define/former-options.ts'
import type { Puller } from '../old-formats/pull/puller.ts'
import { runWorker, WORKER_OPTIONS, type WorkerOptions } from '../worker/worker.ts'

/** @deprecated Use `WorkerOptions`. */
export type PullWorkerOptions = Omit<
  WorkerOptions,
  'client' | 'documentClient' | 'tableName' | 'region' | 'source' | 'leaseSeconds'
> & { readonly pull: Puller }

/** @deprecated Use `runWorker` of `dynamodb-outbox/worker`. */
export async function runPullWorker(options: PullWorkerOptions): Promise<void> {
  if (options?.pull?.table === undefined) throw invalidSetting('pull', 'must be made by outbox.pull')
  const { pull, ...rest } = upgradeLegacyOptions(withInherited(options, { ...WORKER_OPTIONS, pull: true }))
  return runWorker({ ...options.pull.table, source: pull.source, leaseSeconds: pull.leaseSeconds, ...rest })
}
