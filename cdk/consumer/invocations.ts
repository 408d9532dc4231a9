import { isDeepStrictEqual } from 'node:util'
import { Annotations, CfnResource, Stage } from 'aws-cdk-lib'
import type { EventSourceMapping, IFunction } from 'aws-cdk-lib/aws-lambda'
import type { Construct } from 'constructs'
import { propertyOf } from '../../src/base/errors.ts'
import { describeShortReservation } from '../../src/deployment/reservation.ts'
import { renderResource, settingOf } from '../rendered-resource.ts'
import { functionResourceOf } from '../underlying-function.ts'

const ALIAS = 'AWS::Lambda::Alias'

const BYPASSES_ALIAS =
  'The function has an alias, but the mapping invokes $LATEST. So events reach new code at once, without the canary, rollback or provisioned concurrency of the alias. If aliases or versions provision all of the reserved concurrency, no event is handled. To use the alias, pass it as `handler`. See "Invoke an alias" in docs/reference/deployment.md.'

/**
 * Informs if Lambda can throttle the consumer's function at its reserved concurrency, or if the mapping bypasses an
 * alias. A sound app can do both, so neither is a warning, which would fail `cdk synth --strict`.
 *
 * Call it at synthesis, because an aspect may still change these settings. An imported function is not checked.
 */
export function reportInvocations(consumer: Construct, handler: IFunction, { node }: EventSourceMapping): void {
  const fn = functionResourceOf(handler)
  if (fn === undefined) return

  const own = node.defaultChild as CfnResource
  const qualifiers = resourcesFor([fn], [ALIAS, 'AWS::Lambda::Version'])
  const mappings = new Set([own, ...resourcesFor([fn, ...qualifiers], ['AWS::Lambda::EventSourceMapping'])])

  const reserved = Number(settingOf(fn, 'ReservedConcurrentExecutions'))
  const short = Number.isNaN(reserved)
    ? undefined
    : describeShortReservation(reserved, [...mappings].flatMap(maximumOf))
  if (short !== undefined)
    Annotations.of(consumer).addInfo(
      `The function ${short.wrong}. ${short.effect} To prevent it, ${short.advice}. The prop for the maximum is \`maxConcurrency\`.`,
    )

  if (qualifiers.some(({ cfnResourceType }) => cfnResourceType === ALIAS) && invokesLatest(own, handler))
    Annotations.of(consumer).addInfo(BYPASSES_ALIAS)
}

/**
 * Finds the resources of these types whose `functionName` is one of the `targets`, in the same stage. It compares
 * unresolved tokens, because resolved references to the functions of two stacks can be equal.
 */
function resourcesFor(
  targets: readonly [CfnResource, ...CfnResource[]],
  types: readonly string[],
): readonly CfnResource[] {
  const names = targets.flatMap(({ ref, node: { scope } }) => [
    ref,
    propertyOf(scope, 'functionName'),
    propertyOf(scope, 'functionArn'),
  ])
  return (Stage.of(targets[0])?.node.findAll() ?? [])
    .filter((one) => CfnResource.isCfnResource(one))
    .filter((one) => types.includes(one.cfnResourceType) && names.includes(propertyOf(one, 'functionName')))
}

/** Returns nothing for a mapping that is disabled or reads a stream, or if a parameter or a condition decides. */
function maximumOf(mapping: CfnResource): readonly (number | undefined)[] {
  const isConditional = propertyOf(renderResource(mapping), 'Condition') !== undefined
  const isEnabled = String(settingOf(mapping, 'Enabled') ?? true) === 'true'
  if (isConditional || !isEnabled || settingOf(mapping, 'StartingPosition') !== undefined) return []

  const scaling: object = Object(settingOf(mapping, 'ScalingConfig'))
  if (Object.keys(scaling).length === 0) return [undefined]
  const maximum = Number(propertyOf(scaling, 'MaximumConcurrency'))
  return Number.isNaN(maximum) ? [] : [maximum]
}

/** False also if an override has given the mapping another target than `handler`. */
function invokesLatest(mapping: CfnResource, handler: IFunction): boolean {
  const isQualified = 'lambda' in handler && propertyOf(handler, 'version') !== '$LATEST'
  return (
    !isQualified && isDeepStrictEqual(settingOf(mapping, 'FunctionName'), mapping.stack.resolve(handler.functionName))
  )
}
