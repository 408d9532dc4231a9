import type { Deployment, FunctionFacts } from './deployment.ts'

export type DeployedFunction = {
  readonly title: string
  readonly name: string | undefined
  readonly facts: FunctionFacts | undefined
  /** What happens to events while the function does not run. */
  readonly effect: string
  readonly ownFunction?: true | undefined
  /** Set if no event is waiting for the function. */
  readonly isIdle?: boolean
}

/** Lists the relay, the sweeper, the verifier and the functions of the consumers. */
export function listFunctions(deployment: Deployment): readonly DeployedFunction[] {
  const { names, relay, sweeper, consumers, alarms, verifierFunctions = [] } = deployment
  return [
    {
      title: 'relay',
      name: names.relay,
      facts: relay,
      effect: 'Only the sweeper delivers events, up to 3 minutes late.',
    },
    {
      title: 'sweeper',
      name: names.sweeper,
      facts: sweeper,
      effect: 'Timers, and events that the relay misses, are not delivered.',
    },
    ...alarms.map(({ verifier }) => ({
      title: 'verifier',
      name: verifier,
      facts: verifierFunctions.find(({ name }) => name === verifier),
      effect: 'You are not told about lost events.',
      isIdle: true,
    })),
    ...consumers.map(({ name, handlerName, handler, ownFunction, queue }) => ({
      title: `consumer ${name}`,
      name: handlerName,
      facts: handler,
      effect: 'No handler runs, and its events wait in the queue.',
      ownFunction,
      isIdle: queue?.messages === 0,
    })),
  ]
}
