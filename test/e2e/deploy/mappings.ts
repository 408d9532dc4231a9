import { GetEventSourceMappingCommand, UpdateEventSourceMappingCommand } from '@aws-sdk/client-lambda'
import { lambda } from './sample.ts'
import { eventually, untilPollersHaveStopped } from './shell.ts'

/** Enables or disables an event source mapping, and waits until that is in effect. */
export async function enableMapping(UUID: string, Enabled: boolean): Promise<void> {
  // Lambda rejects a change while another one is in progress.
  await untilState(UUID, ['Enabled', 'Disabled'])
  await lambda.send(new UpdateEventSourceMappingCommand({ UUID, Enabled }))
  await untilState(UUID, [Enabled ? 'Enabled' : 'Disabled'])
  if (!Enabled) await untilPollersHaveStopped()
}

/** Enables the mapping at the end of the scope, also after a failure, because other parts use the same stack. */
export const enableAtEnd = (UUID: string): AsyncDisposable => ({
  [Symbol.asyncDispose]: () => enableMapping(UUID, true),
})

export async function whileDisabled(UUID: string, work: () => Promise<unknown>): Promise<void> {
  await using _mapping = enableAtEnd(UUID)
  await enableMapping(UUID, false)
  await work()
}

function untilState(UUID: string, states: readonly string[]): Promise<void> {
  return eventually(`the mapping to be ${states.join(' or ')}`, async () => {
    const { State = '' } = await lambda.send(new GetEventSourceMappingCommand({ UUID }))
    return states.includes(State)
  })
}
