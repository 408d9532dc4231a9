import type { FindFunction } from '../ops/show/event-notes.ts'
import type { FoundSystem } from './find-system.ts'

/** Finds the consumers' Lambda functions, for the commands of the AWS CLI that `show` and the console print. */
export function functionsOf({ entry, target, profile }: FoundSystem): FindFunction {
  return (queueUrl) => ({
    name: entry.consumers.find((one) => one.queueUrl === queueUrl)?.handler,
    region: target.region,
    profile,
  })
}
