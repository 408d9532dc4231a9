import { type Environment, type RelaySettings, readRelaySettings } from '../../../../src/deployment/settings.ts'
import type { LocalQueue } from '../../../../src/testing/sqs/local-queue.ts'
import { deployedText, variablesOf } from '../../../support/cdk/routed-functions.ts'
import type { Stack } from './stack.ts'
import { synthesize } from './synthesis.ts'

export type ConsumerResources = {
  readonly queue: LocalQueue
  readonly deadLetters: LocalQueue
  /** The variables of its function. */
  readonly environment: Environment
  readonly isEnabled: boolean
}

/** What CloudFormation has made of one version of a stack. */
export type Provisioned = {
  readonly consumers: Readonly<Record<string, ConsumerResources>>
  readonly relay: RelaySettings
  /** As `GetParametersByPath` returns them. */
  readonly parameters: readonly { readonly Name: string; readonly Value: string }[]
}

type Services = { readonly queue: (name: string) => LocalQueue; readonly table: (name: string) => unknown }

/**
 * Returns a function that deploys a stack as CloudFormation does. A table or queue that leaves the template is retained.
 * If it comes back, an empty one is created: `mail-ledger` is followed by `mail-v2-ledger`.
 */
export function createProvisioner(region: string, { queue, table }: Services): (stack: Stack) => Provisioned {
  const generations = new Map<string, number>()
  let deployed = new Map<string, string>()

  return (stack) => {
    const { resources, consumers } = synthesize(stack, region)
    const before = deployed
    const refs = new Map<string, string>()
    deployed = new Map()
    const nameOf = (id: string, ending: string): string => {
      const key = id + ending
      const generation = (generations.get(key) ?? 0) + 1
      if (!before.has(key)) generations.set(key, generation)
      const name = before.get(key) ?? (generation === 1 ? key : `${id}-v${generation}${ending}`)
      deployed.set(key, name)
      return name
    }
    const createQueue = (logicalId: string, id: string, kind: string): LocalQueue => {
      const created = queue(nameOf(id, resources[logicalId]?.Properties['FifoQueue'] ? `${kind}.fifo` : kind))
      refs.set(logicalId, created.url)
      return created
    }
    const created = Object.entries(consumers).map(([id, ids]) => {
      if (ids.ledger !== undefined) {
        const name = nameOf(id, '-ledger')
        table(name)
        refs.set(ids.ledger, name)
      }
      return { id, ids, queue: createQueue(ids.queue, id, ''), deadLetters: createQueue(ids.deadLetters, id, '-dead') }
    })

    const named = (logicalId: string): string => refs.get(logicalId) ?? logicalId
    const environmentOf = (logicalId: string): Environment =>
      variablesOf(resources, logicalId.replace(/[0-9A-F]{8}$/, ''), named)
    const entries = created.map(({ id, ids, ...queues }) => {
      const isEnabled = resources[ids.mapping]?.Properties['Enabled'] !== false
      return [id, { ...queues, environment: environmentOf(ids.handler), isEnabled }]
    })
    return {
      consumers: Object.fromEntries(entries),
      relay: readRelaySettings(environmentOf('OutboxRelay')),
      parameters: Object.values(resources)
        .filter(({ Type }) => Type === 'AWS::SSM::Parameter')
        .map(({ Properties: { Name, Value } }) => ({ Name: deployedText(Name), Value: deployedText(Value, named) })),
    }
  }
}
