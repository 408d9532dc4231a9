import { DEV_VARIABLE } from '../deployment/settings.ts'
import { queueName } from '../ops/store/sqs-queues.ts'
import { checkSystem, consumerPart } from '../ops/system.ts'
import { readDeployedConsumers } from '../ops/wiring/wiring.ts'
import type { FoundSystem } from './find-system.ts'
import type { Io } from './io.ts'
import { consumerTitle } from './target.ts'

/**
 * Corrects the consumer names when the CLI is used with the local `dev` command. `dev` passes those names in
 * environment variables, and uses the file name for a consumer module that has not loaded yet. This function replaces
 * each name with the real one, the `name` option of `createConsumer`. Outside `dev`, it returns `found` unchanged.
 */
export async function withDevNames(found: FoundSystem, { env }: Io): Promise<FoundSystem> {
  const { system, target } = found
  if (!env[DEV_VARIABLE]) return found

  const deployed = await readDeployedConsumers(checkSystem('dev', system), new Set())
  const names = deployed.consumers.map(({ name, nextVersion }) => nextVersion?.name ?? name)
  if (new Set(names).size < names.length) return found

  const renamed = new Map(system.consumers.map(({ name }, n) => [name, names[n] ?? name]))
  const consumers = system.consumers.map((one) => ({ ...one, name: renamed.get(one.name) ?? one.name }))
  const titles = new Map(Array.from(renamed, ([before, now]) => [consumerTitle(before), consumerTitle(now)]))
  const title = target.system
    .split(', ')
    .map((part) => titles.get(part) ?? part)
    .join(', ')
  return { ...found, system: { ...system, consumers }, target: { ...target, system: title } }
}

/**
 * Under the `dev` command, lets the user refer to a consumer by its file name. For example, `ship/label` becomes
 * `shipping/label` if ship.ts defines the consumer `shipping`. Any other name is returned unchanged.
 */
export function resolveDevName({ consumers }: FoundSystem['system'], { env }: Io, name: string): string {
  const part = consumerPart(name)
  if (!env[DEV_VARIABLE] || consumers.some((one) => one.name === part)) return name
  const consumer = consumers.find(({ queueUrl }) => queueName(queueUrl) === `${part}.fifo`)
  return consumer === undefined ? name : consumer.name + name.slice(part.length)
}
