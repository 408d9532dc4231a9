import { expect } from 'vitest'
import { sampleOf } from '../../model/runs.ts'
import { commandName } from '../services/fast-client.ts'
import { awsError, networkError } from './faults.ts'
import { mustBeMet } from './unmet.ts'

/** `text`: its input as JSON. */
export type Request = { readonly action: string; readonly input: object; readonly text: string }
export type Match = (request: Request) => boolean
export type WireFault = (send: () => Promise<unknown>, request: Request) => Promise<unknown>

/** Requests whose action begins like this, and whose input has all these texts. */
export const asks =
  (action: string, ...texts: readonly string[]): Match =>
  (request) =>
    request.action.startsWith(action) && texts.every((text) => request.text.includes(text))

/** The `n`th of the requests that match, counted from 1. */
export function nth(n: number, match: Match): Match {
  let seen = 0
  return (request) => match(request) && ++seen === n
}

export const refused =
  (name = 'InternalServerError'): WireFault =>
  () =>
    Promise.reject(awsError(name))

/** The request is applied, and its answer is lost. */
export const unanswered: WireFault = async (send) => {
  await send().catch(() => {})
  throw networkError()
}

export const precededBy =
  (other: () => unknown): WireFault =>
  async (send) => {
    await other()
    return send()
  }

/** Something else happens while the answer is on its way. */
export const followedBy =
  (other: () => unknown): WireFault =>
  async (send) => {
    const answer = send()
    await answer.catch(() => {})
    await other()
    return answer
  }

export type Wire = ReturnType<typeof createWire>

/** The requests of one party to AWS. The test fails if it adds a fault that no request meets. */
export function createWire() {
  const requests: Request[] = []
  const rules: { readonly match: Match; readonly fault: WireFault; left: number }[] = []
  const add = (match: Match, fault: WireFault, left: number): (() => void) => {
    const meet = mustBeMet('this fault')
    const rule = { match, fault, left }
    rule.fault = (send, request) => {
      meet()
      return fault(send, request)
    }
    rules.push(rule)
    return () => {
      rule.left = 0
    }
  }
  return {
    requests,
    once: (match: Match, fault: WireFault): void => void add(match, fault, 1),
    /** Returns a function that ends the fault. */
    always: (match: Match, fault: WireFault): (() => void) => add(match, fault, Number.POSITIVE_INFINITY),
    /** A client whose requests go through this wire. Once `isAlive` returns false, it neither sends nor answers. */
    tap: <Client extends { readonly config: object }>(client: Client, isAlive = (): boolean => true): Client => {
      const ifAlive = async <T>(next: () => T): Promise<T> => (isAlive() ? next() : new Promise(() => {}))
      const send = async (command: { readonly input: object }, options?: object): Promise<unknown> => {
        const { input } = command
        const request = { action: commandName(command), input, text: JSON.stringify(input) }
        requests.push(request)
        const pass = (): Promise<unknown> =>
          ifAlive(() => Reflect.apply(Reflect.get(client, 'send') as () => unknown, client, [command, options]))
        const rule = rules.find(({ left, match }) => left > 0 && match(request))
        if (rule === undefined) return pass()
        rule.left -= 1
        return rule.fault(pass, request)
      }
      return {
        config: client.config,
        send: (...given: Parameters<typeof send>) => ifAlive(() => send(...given).finally(() => ifAlive(() => {}))),
      } as unknown as Client
    },
  }
}

/**
 * Plays a scenario once without faults, and then once for each request that `act` has sent, unless it is `skipped`.
 * A run that takes samples, such as `npm test`, tries only every seventh request.
 */
export async function atEachRequest<World>(
  open: () => Promise<World>,
  wireOf: (world: World) => Wire,
  act: (world: World) => Promise<unknown>,
  play: (world: World, match: Match, where: string) => Promise<void>,
  skipped: Match = () => false,
): Promise<void> {
  const faultFree = await open()
  const first = wireOf(faultFree).requests.length
  await act(faultFree)
  const requests = wireOf(faultFree).requests.filter((request, n) => n >= first && !skipped(request))
  expect(requests.length).toBeGreaterThan(0)
  for (const [n, { action }] of sampleOf([...requests.entries()])) {
    let seen = 0
    await play(await open(), (request) => !skipped(request) && seen++ === n, `request ${n}, ${action}`)
  }
}

/** Most requests of a worker or a command read a shard of an index. */
export const readsIndex: Match = asks('Query', '"IndexName"')
