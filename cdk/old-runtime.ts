import { Annotations } from 'aws-cdk-lib'
import { Construct } from 'constructs'
import { functionResourceOf, underlyingFunction } from './underlying-function.ts'

const OLDEST_NODE = 22

/**
 * Warns if a producer or consumer has a Node.js runtime that this package does not run on. Tests and synthesis use the
 * local Node.js, so they would not notice. The check runs at synthesis, because an aspect may still change the runtime.
 */
export function warnOfOldRuntime(user: object): void {
  const own = underlyingFunction(user)
  const resource = functionResourceOf(user)
  if (resource === undefined || !Construct.isConstruct(own)) return

  own.node.addValidation({
    validate: () => {
      const { runtime = '' } = resource
      if (Number(/^nodejs(\d+)/.exec(runtime)?.[1]) < OLDEST_NODE)
        Annotations.of(own).addWarningV2(
          'dynamodb-outbox:old-runtime',
          `The function has the runtime ${runtime}, but dynamodb-outbox needs Node.js ${OLDEST_NODE} or newer. Set its \`runtime\` to Runtime.NODEJS_26_X, or to new Runtime('nodejs26.x', RuntimeFamily.NODEJS, { supportsInlineCode: true }) if your CDK lacks that. If the function takes a callback argument, or calls context.succeed, context.fail or context.done, use Runtime.NODEJS_22_X. Your local Node.js does not change the runtime.`,
        )
      return []
    },
  })
}
