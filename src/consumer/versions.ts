import { isLocal } from '../deployment/settings.ts'
import { versionOf } from '../handler/define/manifest.ts'
import type { VersionWatch } from '../ledger/manifests/dynamo-versions.ts'
import type { ConsumerDependencies } from './run-job.ts'

type Delivery = {
  readonly queueArn: string
  /** Whether an event source mapping has sent the batch, and not a custom poller or a test. */
  readonly isMapped: boolean
  readonly isFromTest: boolean
}

/** Returns what this process knows about the versions that read the queue of a batch. */
export function versionsOfQueue(
  { ledger, registry }: Pick<ConsumerDependencies, 'ledger' | 'registry'>,
  { queueArn, isMapped, isFromTest }: Delivery,
): VersionWatch {
  // Custom pollers may give two queues the same ARN, and their consumers are not versions of each other.
  const place = isMapped ? queueArn : `${registry.name} ${queueArn}`
  return ledger.watchVersions({ place, own: versionOf(registry), isLocal: isFromTest || isLocal() })
}
