import { shellQuote } from '../../base/words.ts'
import { describeShortReservation } from '../../deployment/reservation.ts'
import { isEnabled } from './check-mappings.ts'
import { type ConsumerFacts, type Deployment, type Finding, shellFix, uncheckedFinding } from './deployment.ts'
import { listFunctions } from './functions.ts'

/**
 * Reports each function whose reserved concurrency is 0, so that Lambda throttles all its invocations. There is no
 * automatic fix, because this setting is the usual way to stop a function on purpose. For the same reason, it is only
 * a note if no event waits for the function, as in a standby Region.
 */
export function checkConcurrency(deployment: Deployment): readonly Finding[] {
  const { reservations = [] } = deployment
  const stopped = listFunctions(deployment).flatMap(({ title, name, effect, ownFunction, isIdle }): Finding[] => {
    if (name === undefined || !reservations.some((one) => one.name === name && one.reserved === 0)) return []

    const shell = `aws lambda delete-function-concurrency --function-name ${shellQuote(withoutQualifier(name))}`
    return [
      {
        ...(isIdle ? { severity: 'warning', note: true } : { severity: 'error' }),
        resource: `${title} (${name})`,
        wrong: 'has a reserved concurrency of 0',
        effect: `Lambda throttles every invocation. ${effect}`,
        property: 'reservedConcurrentExecutions of the function',
        ...shellFix(
          shell,
          'unless it was stopped on purpose, restore the value that you deploy, or remove the reservation',
        ),
        ...(ownFunction && { ownFunction }),
      },
    ]
  })

  return [...stopped, ...unread(reservations)]
}

/**
 * Notes a consumer whose mappings can start more invocations than its function reserves. With few groups that never
 * happens, and a maximum turns off Lambda's cheaper idle polling, so there is no automatic fix.
 */
export function checkReservation({ name, handlerName }: ConsumerFacts, deployment: Deployment): readonly Finding[] {
  const reserved = deployment.reservations?.find((one) => one.name === handlerName)?.reserved
  if (handlerName === undefined || reserved === undefined) return []

  // All versions and aliases share the reservation, and a queue's mappings can include those of other functions.
  const mappings = deployment.consumers.flatMap((consumer) =>
    consumer.mappings.filter(
      ({ functionName = consumer.handlerName ?? '' }) => functionOf(functionName) === functionOf(handlerName),
    ),
  )
  const readers = mappings.filter((one) => isEnabled(one) && one.sourceArn.includes(':sqs:'))
  const maxima = new Map(readers.map(({ id, maxConcurrency }) => [id, maxConcurrency]))
  const short = describeShortReservation(reserved, [...maxima.values()])
  if (short === undefined) return []

  return [
    {
      severity: 'warning',
      advice: true,
      note: true,
      resource: `consumer ${name} (${handlerName})`,
      wrong: short.wrong,
      effect: short.effect,
      property: 'maxConcurrency of the consumer, and reservedConcurrentExecutions of the function',
      command: short.advice,
    },
  ]
}

/** Returns the bare name of a function, given its name or ARN. */
function functionOf(name: string): string {
  return withoutQualifier(name).replace(/^.*:/, '')
}

/** One finding for each kind of error. */
function unread(reservations: NonNullable<Deployment['reservations']>): readonly Finding[] {
  return [...Map.groupBy(reservations, ({ error }) => error)].flatMap(([reason, functions]): Finding[] => {
    if (reason === undefined) return []
    const resource = `reserved concurrency of ${functions.map(({ name }) => name).join(', ')}`
    const finding = uncheckedFinding({ resource, reason, advice: 'allow lambda:GetFunctionConcurrency, or try again' })
    const label = functions.length > 1 && { label: `reserved concurrency of ${functions.length} functions` }
    return [{ ...finding, ...label, effect: 'If it is 0, Lambda throttles every invocation.' }]
  })
}

/** Removes the version or alias from a function's name or ARN. A reservation belongs to the whole function. */
export function withoutQualifier(name: string): string {
  return /^(?:.*?:function:)?[^:]*/.exec(name)?.[0] ?? name
}
