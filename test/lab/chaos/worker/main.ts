import { LOCAL_MAPPING_KEY } from '../../../../src/handler/task/local-report.ts'
import type { LambdaContext } from '../../../../src/testing/index.ts'
import type { Act } from '../plan.ts'
import { functionOf } from './functions.ts'
import { discardOldNames, finish, intervene, redrive } from './operator.ts'
import { type Assignment, openProcessContext, type ProcessContext } from './process-context.ts'
import { planBlock, planHolds, writeOne, writeRenamed, writeRetried } from './writer.ts'

/** One invocation of a function. `deadline`: ms of the clock. */
export type Invoke = {
  readonly event: unknown
  readonly functionName: string
  readonly requestId: string
  readonly deadline: number
}

let processContext: ProcessContext | undefined
let run: ReturnType<typeof functionOf>

/** The methods that the rig can call. The process starts without a role, so that one is always ready. */
const METHODS = {
  ready: async (): Promise<void> => {},
  assign: async (assignment: Assignment): Promise<void> => {
    processContext = openProcessContext(assignment)
    run = functionOf(processContext)
  },
  invoke: async ({ event, functionName, requestId, deadline }: Invoke): Promise<unknown> => {
    const context: LambdaContext = {
      functionName,
      awsRequestId: requestId,
      [Symbol.for(LOCAL_MAPPING_KEY)]: true,
      getRemainingTimeInMillis: () => Math.max(0, Math.floor(deadline - (processContext?.trueClock.now() ?? 0))),
    }
    return run?.(event as never, context)
  },
  write: async (): Promise<void> => processContext && writeOne(processContext),
  hold: async (): Promise<void> => processContext && writeOne(processContext, planHolds),
  block: async (): Promise<void> => processContext && writeOne(processContext, planBlock),
  retry: async (): Promise<void> => processContext && writeRetried(processContext),
  rename: async (): Promise<void> => processContext && writeRenamed(processContext),
  redrive: async (share: number): Promise<void> => processContext && redrive(processContext, share),
  intervene: async (act: Act) => processContext && intervene(processContext, act).then(() => 'ended', String),
  discardOldNames: async () => processContext && discardOldNames(processContext).then(() => 'ended', String),
  finish: async () => processContext && finish(processContext).then(() => 'ended', String),
}
export type Methods = typeof METHODS
export type MethodName = keyof Methods

export type Call = { readonly id: number; readonly method: MethodName; readonly argument: unknown }
export type Reply = { readonly id: number; readonly result?: unknown; readonly error?: string }

process.on('disconnect', () => process.exit())
process.on('message', async ({ id, method, argument }: Call) => {
  const reply = (answer: Omit<Reply, 'id'>) => process.send?.({ id, ...answer }, undefined, {}, () => {})
  try {
    reply({ result: await METHODS[method](argument as never) })
  } catch (error) {
    reply({ error: String(error) })
  }
})
