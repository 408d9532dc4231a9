import { mustBeMet } from './unmet.ts'

/**
 * Adds faults to an AWS client, outside of its own retries. So a program sees that a request is never sent, or that it
 * is applied and its answer is lost.
 */
type Middleware = (
  next: (args: unknown) => Promise<unknown>,
  context: { readonly commandName?: string },
) => (args: unknown) => Promise<unknown>
type FaultyClient = {
  readonly middlewareStack: {
    add: (middleware: never, options: { step: 'initialize'; name: string; override: boolean }) => void
  }
}

export type Fault =
  /** The request is not sent; the call rejects with the error. */
  | { readonly before: Error }
  /** The request is sent and applied. Then the call rejects with the error. */
  | { readonly after: Error }
  /** Runs something else first, for example another writer. Then the request is sent. */
  | { readonly meanwhile: () => Promise<unknown> }

type AddedFault = { readonly fault: Fault | 'none'; readonly meet?: () => void }

export type Faults = {
  /**
   * Adds faults for the next calls of a command, such as `TransactWriteItemsCommand`. Each call gets one of them.
   * The test fails if one is left over.
   */
  readonly next: (commandName: string, ...faults: readonly (Fault | 'none')[]) => void
  /** Like `next`, for faults that may be left over, such as those that only wrong code would meet. */
  readonly spare: (commandName: string, ...faults: readonly Fault[]) => void
  /** Adds a fault for all calls that get no other. The test fails if no call meets it. */
  readonly always: (commandName: string, fault: Fault) => void
  /** The names of all commands in order, including those with a fault. */
  readonly calls: readonly string[]
  /** Inputs of the calls of one command, in order. */
  readonly inputs: (commandName: string) => readonly unknown[]
  /** Removes all faults, and forgets the calls. A fault that was not met still fails the test. */
  readonly reset: () => void
}

/** Adds faults to a client of the AWS SDK. They also apply to a document client that was made from it. */
export function addFaults(client: FaultyClient): Faults {
  const waiting = new Map<string, AddedFault[]>()
  const lasting = new Map<string, AddedFault>()
  const log: { readonly name: string; readonly input: unknown }[] = []
  const middleware: Middleware =
    (next, { commandName = 'unknown' }) =>
    async (args) => {
      log.push({ name: commandName, input: (args as { input?: unknown }).input })
      const { fault = 'none', meet } = waiting.get(commandName)?.shift() ?? lasting.get(commandName) ?? {}
      meet?.()
      if (fault === 'none') return next(args)
      if ('before' in fault) throw fault.before
      if ('meanwhile' in fault) {
        await fault.meanwhile()
        return next(args)
      }
      await next(args)
      throw fault.after
    }
  client.middlewareStack.add(middleware as never, { step: 'initialize', name: 'faults', override: true })

  const add = (commandName: string, added: readonly AddedFault[]): void => {
    waiting.set(commandName, [...(waiting.get(commandName) ?? []), ...added])
  }
  return {
    next: (commandName, ...faults) => {
      const added = faults.map((fault, n) =>
        fault === 'none'
          ? { fault }
          : { fault, meet: mustBeMet(`fault ${n + 1} of ${faults.length} for ${commandName}`) },
      )
      add(commandName, added)
    },
    spare: (commandName, ...faults) => {
      const added = faults.map((fault) => ({ fault }))
      add(commandName, added)
    },
    always: (commandName, fault) => {
      lasting.set(commandName, { fault, meet: mustBeMet(`the fault for ${commandName}`) })
    },
    get calls() {
      return log.map(({ name }) => name)
    },
    inputs: (commandName) => log.filter(({ name }) => name === commandName).map(({ input }) => input),
    reset: () => {
      waiting.clear()
      lasting.clear()
      log.length = 0
    },
  }
}

/** An error as the AWS SDK throws it: with a name, metadata, and other members. */
export function awsError(name: string, members: Readonly<Record<string, unknown>> = {}): Error {
  const httpStatusCode = name === 'InternalServerError' || name === 'ServiceUnavailable' ? 500 : 400
  return Object.assign(new Error(name), { name, $metadata: { httpStatusCode, attempts: 1 }, ...members })
}

/** An error without an answer, so it has no status and no code. */
export function networkError(name = 'TimeoutError'): Error {
  return Object.assign(new Error('socket hang up'), { name, $metadata: { attempts: 1 } })
}

/** A canceled transaction. `codes` are its reasons, in the order of its actions. */
export function transactionCanceled(...codes: readonly string[]): Error {
  return awsError('TransactionCanceledException', { CancellationReasons: codes.map((Code) => ({ Code })) })
}

/** Throws from an expression. Unlike `expect.fail`, it lets the test pass if the tested code handles the error. */
export function throwError(message = 'thrown on purpose'): never {
  throw new Error(message)
}
