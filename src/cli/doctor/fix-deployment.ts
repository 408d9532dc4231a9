import { UpdateEventSourceMappingCommand } from '@aws-sdk/client-lambda'
import { SetQueueAttributesCommand } from '@aws-sdk/client-sqs'
import { errorName } from '../../base/errors.ts'
import type { Finding, Fix } from '../../ops/doctor/deployment.ts'
import type { OutboxSystem } from '../../ops/system.ts'
import { createLambdaClient } from './lambda-client.ts'

/**
 * The result of one fix. `refused`: AWS rejected the change. `unconfirmed`: AWS accepted it, but a second check does
 * not show it yet.
 */
export type AppliedFix = {
  readonly finding: Finding
  readonly outcome: 'fixed' | 'refused' | 'unconfirmed'
  readonly reason?: string
}

/**
 * Applies the fixes of `doctor --fix`, then calls `check` to confirm them. It changes only the settings of
 * queues and event source mappings, never stored data. Never throws.
 */
export async function fixDeployment(
  system: OutboxSystem,
  findings: readonly Finding[],
  check: () => Promise<readonly Finding[]>,
): Promise<readonly AppliedFix[]> {
  const fixable = findings.flatMap((finding) => (finding.fix === undefined ? [] : { finding, fix: finding.fix }))
  if (fixable.length === 0) return []

  const refusals = new Map<Finding, string>()
  // Merge all fixes for one event source mapping into one request, because Lambda rejects an update while another is in
  // progress.
  for (const together of Map.groupBy(fixable, ({ fix }) => (fix.kind === 'mapping' ? fix.id : fix)).values())
    await apply(system, together.map(({ fix }) => fix).reduce(merge)).catch((error: unknown) => {
      for (const { finding } of together) refusals.set(finding, errorName(error))
    })

  const left = await check().catch(() => findings)
  return fixable.map(({ finding }): AppliedFix => {
    const reason = refusals.get(finding)
    if (reason !== undefined) return { finding, outcome: 'refused', reason }

    const remains = left.some(
      ({ resource, property }) => resource === finding.resource && property === finding.property,
    )
    return { finding, outcome: remains ? 'unconfirmed' : 'fixed' }
  })
}

function merge(a: Fix, b: Fix): Fix {
  return a.kind === 'mapping' && b.kind === 'mapping' ? { ...a, change: { ...a.change, ...b.change } } : a
}

async function apply({ dynamo, sqs }: OutboxSystem, fix: Fix): Promise<void> {
  switch (fix.kind) {
    case 'queue':
      await sqs.send(new SetQueueAttributesCommand({ QueueUrl: fix.url, Attributes: fix.attributes }))
      return
    case 'mapping': {
      const { FilterCriteria, ...change } = fix.change
      const filters = FilterCriteria === undefined ? {} : { FilterCriteria: { Filters: [...FilterCriteria.Filters] } }
      const lambda = createLambdaClient(await dynamo.config.region())
      await lambda.send(new UpdateEventSourceMappingCommand({ UUID: fix.id, ...change, ...filters }))
    }
  }
}
