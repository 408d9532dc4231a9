import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { build } from 'esbuild'
import type { Clock } from '../../../src/base/clock.ts'
import type { ProcessFunction } from '../../../src/testing/index.ts'
import type { Runner } from '../../../src/testing/lambda/function.ts'
import type { FaultLayer } from './faults/fault-layer.ts'
import { hasVersions, type Role, type Version } from './plan.ts'
import type { Call, Invoke, MethodName, Methods, Reply } from './worker/main.ts'
import type { Assignment } from './worker/process-context.ts'

/** A process that can take any role. */
type Worker = {
  readonly pid: number
  /** Calls a method in it. Rejects if that fails, or if the process ends before. */
  readonly call: <Name extends MethodName>(
    method: Name,
    argument: Parameters<Methods[Name]>[0],
  ) => Promise<Awaited<ReturnType<Methods[Name]>>>
  readonly kill: () => void
  readonly isAlive: () => boolean
  readonly gone: Promise<unknown>
}

const SPARES = 2

export type Spares = Awaited<ReturnType<typeof openSpares>>

/** Keeps some processes ready, so that a killed one is replaced at once. `folder`: for the program and its cache. */
export async function openSpares(folder: string) {
  const program = join(folder, 'worker.cjs')
  await build({
    entryPoints: [join(import.meta.dirname, 'worker/main.ts')],
    outfile: program,
    bundle: true,
    platform: 'node',
    mainFields: ['module', 'main'],
    logLevel: 'warning',
  })
  const env = { ...process.env, NODE_COMPILE_CACHE: join(folder, 'cache') }
  const started = performance.now()
  const waiting = [startWorker(program, env)]
  await waiting[0]?.call('ready', undefined)
  const startMs = performance.now() - started
  while (waiting.length < SPARES) waiting.push(startWorker(program, env))
  return {
    /** How long a process takes to start, in ms of real time. This shows how busy the machine is. */
    startMs,
    take: (): Worker => {
      waiting.push(startWorker(program, env))
      return waiting.shift() as Worker
    },
    stop: () => {
      for (const { kill } of waiting) kill()
    },
  }
}

/** Kill these when this process ends. Otherwise, frozen ones would stay. */
const alive = new Set<ChildProcess>()
process.once('exit', () => {
  for (const child of alive) child.kill('SIGKILL')
})

function startWorker(program: string, env: NodeJS.ProcessEnv): Worker {
  const child = fork(program, { env })
  alive.add(child)
  const gone = once(child, 'exit').then(() => alive.delete(child))
  let calls = 0
  return {
    pid: child.pid ?? 0,
    kill: () => void child.kill('SIGKILL'),
    isAlive: () => alive.has(child),
    gone,
    call: (method, argument) =>
      new Promise((resolve, reject) => {
        const id = ++calls
        const hear = (reply: Reply): void => {
          if (reply.id !== id) return
          child.off('message', hear)
          if (reply.error === undefined) resolve(reply.result as never)
          else reject(new Error(reply.error))
        }
        child.on('message', hear)
        void gone.then(() => reject(new Error('the process ended')))
        child.send({ id, method, argument } satisfies Call, () => {})
      }),
  }
}

/** A process with a role and a unique name. */
export type Member = Worker & { readonly name: string; readonly role: Role; readonly version: Version }

export type CrewOptions = {
  readonly spares: Spares
  readonly layer: FaultLayer
  readonly clock: Clock
  /** How far the clock of the next process is off, ms. */
  readonly nextSkew: () => number
  readonly nextVersion: (role: Role) => Version
  readonly common: Omit<Assignment, 'name' | 'role' | 'version' | 'skewMs' | 'endpoint'>
}

/** How long a frozen process continues after its invocation has ended, in ms of the clock. */
const AFTERLIFE_MS = 20_000

export type Crew = ReturnType<typeof createCrew>

/** All processes of an iteration. */
export function createCrew({ spares, layer, clock, nextSkew, nextVersion, common }: CrewOptions) {
  const members = new Set<Member>()
  /** Until when each frozen process is frozen. */
  const frozen = new Map<string, Promise<void>>()
  const leaving = new Set<Promise<void>>()
  let hired = 0

  const hire = async (role: Role): Promise<Member> => {
    const name = `${role}#${++hired}`
    const version = nextVersion(role)
    const member = { ...spares.take(), name, role, version }
    members.add(member)
    void member.gone.then(() => {
      members.delete(member)
      layer.unregister(name)
    })
    const endpoint = layer.endpointFor(name)
    await member.call('assign', { ...common, name, role, version, skewMs: nextSkew(), endpoint })
    layer.register(name, member.pid)
    return member
  }

  return {
    hire,
    isFrozen: ({ name }: Member): boolean => frozen.has(name),
    noteFrozen: (name: string, thawed: Promise<void>): void => {
      frozen.set(name, thawed)
      void thawed.then(() => frozen.delete(name))
    },
    /** Ends a process. A frozen one first continues with its work for a while. */
    dismiss: (member: Member): void => {
      const leave = async (): Promise<void> => {
        if (frozen.has(member.name)) {
          await frozen.get(member.name)
          await Promise.race([clock.sleep(AFTERLIFE_MS), member.gone])
        }
        member.kill()
      }
      const left = leave().finally(() => leaving.delete(left))
      leaving.add(left)
    },
    /** Resolves when no process is frozen, and none continues after that. */
    thawed: async (): Promise<void> => {
      while (frozen.size + leaving.size > 0) await Promise.all([...frozen.values(), ...leaving])
    },
    /** Completes the rename as a deployment does. The version that starts last counts as the deployed one. */
    restartVersioned: (): void => {
      for (const { role, kill } of members) if (hasVersions(role)) kill()
    },
    disband: (): void => {
      for (const { kill } of members) kill()
    },
    /**
     * Calls a process that stays in its role. If it has died, a new one replaces it. Undefined if it dies during the
     * call.
     */
    resident: (role: Role) => {
      let current: Promise<Member> | undefined
      return async <Name extends MethodName>(method: Name, argument: Parameters<Methods[Name]>[0]) => {
        current ??= hire(role)
        const mine = current
        try {
          return await (await mine).call(method, argument)
        } catch {
          if (current === mine) current = undefined
          return undefined
        }
      }
    },
  }
}

/**
 * A Lambda function whose processes belong to the crew. As on Lambda, each process has one invocation at a time, stays
 * warm, and is killed at the timeout. A frozen one continues with its writes afterwards.
 *
 * `onDeath` gets the invocation that a process had when it died or was given up.
 */
export function crewFunction(crew: Crew, role: Role, onDeath: (invoke: Invoke) => void = () => {}): ProcessFunction {
  const createRunner = <Event>(): Runner<Event> => {
    const idle = new Set<Member>()
    const take = async (): Promise<Member> => {
      for (const warm of idle) {
        idle.delete(warm)
        if (!crew.isFrozen(warm)) return warm
        crew.dismiss(warm)
      }
      const member = await crew.hire(role)
      void member.gone.then(() => idle.delete(member))
      return member
    }
    return {
      prepare: async () => {
        const member = await take()
        return async ({ event, functionName, requestId, deadline, ended }) => {
          const invoke: Invoke = { event, functionName, requestId, deadline }
          const answer = member.call('invoke', invoke)
          const abandon = (): void => {
            onDeath(invoke)
            crew.dismiss(member)
          }
          ended.addEventListener('abort', abandon, { once: true })
          try {
            return await answer
          } finally {
            if (!ended.aborted) {
              ended.removeEventListener('abort', abandon)
              if (member.isAlive()) idle.add(member)
              else onDeath(invoke)
            }
          }
        }
      },
      stop: async () => {
        for (const member of idle) crew.dismiss(member)
      },
    }
  }
  return { createRunner, kill: () => 0, running: () => [] }
}
