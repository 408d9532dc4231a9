import { setMaxListeners } from 'node:events'
import type { Clock } from '../../../../src/base/clock.ts'
import { FUNCTION_MS } from '../plan.ts'
import { denied, jsonAnswer, serverError, throttled } from './aws-errors.ts'
import {
  between,
  decideFault,
  type FaultRates,
  faultWindowAt,
  NO_FAULTS,
  type Random,
  randomFor,
} from './decide-fault.ts'
import { createInProgress } from './in-progress.ts'
import { type Counts, createKills, type Moment } from './kills.ts'
import { decidePartial, failSome, membersOf, type PartialAnswer, type Refusal } from './partial-answer.ts'
import { type Answer, type AwsRequest, forwardTo, type Json, openProxy } from './proxy.ts'
import { createTrace } from './trace.ts'

export type FaultLayerOptions = {
  /** Endpoints of the engines. */
  readonly dynamo: string
  readonly sqs: string
  readonly seed: number
  /** All waits use this clock. */
  readonly clock: Clock
  readonly counts: Counts
  /** Called when a process is frozen. `thawed` resolves when it continues. */
  readonly onFrozen?: (process: string, thawed: Promise<void>) => void
}

export type FaultLayer = Awaited<ReturnType<typeof startFaultLayer>>

/** How far an index may be behind, in ms of the clock. */
const OLDEST_INDEX_MS = 90_000

/** A request, its random numbers, and what happened to it. */
type Journey = { readonly request: AwsRequest; readonly random: Random; readonly marks: string[] }

/**
 * Stands between the processes and the engines, and adds the faults of networks and AWS. It never undoes a write,
 * reports a success that did not happen, or loses an accepted message.
 */
export async function startFaultLayer({ dynamo, sqs, seed, clock, counts, onFrozen }: FaultLayerOptions) {
  const forward = forwardTo({ dynamo, sqs })
  const inProgress = createInProgress(clock.now)
  const momentOfDeath = createKills(counts)
  const trace = createTrace(clock.now())
  const pids = new Map<string, number>()
  const indexAnswers = new Map<string, { readonly at: number; readonly answer: Answer }>()
  const underWay = new Set<Promise<unknown>>()
  let rates = NO_FAULTS
  let faultsStopped = new AbortController()
  setMaxListeners(0, faultsStopped.signal)

  const sleep = (ms: number): Promise<void> => clock.sleep(ms, faultsStopped.signal).catch(() => {})
  /** Work that `quiet` must wait for. */
  const behind = (work: Promise<unknown>): void => {
    const settled: Promise<unknown> = work.catch(() => {}).finally(() => underWay.delete(settled))
    underWay.add(settled)
  }
  const note = ({ marks }: Journey, kind: string): void => {
    marks.push(kind)
    counts.faults.set(kind, (counts.faults.get(kind) ?? 0) + 1)
  }

  /** Sends a request to its engine. Takes transactions in progress into account. */
  const pass = async (
    journey: Journey,
    { part, holdMs = 0, isStale = false }: { part?: PartialAnswer | Refusal; holdMs?: number; isStale?: boolean } = {},
  ): Promise<Answer> => {
    const { request, random } = journey
    const chosen = inProgress.conflictOf(request) ?? part
    if (chosen !== undefined) note(journey, chosen.kind)
    if (chosen !== undefined && 'refused' in chosen) return chosen.refused
    if (request.operation === 'TransactWriteItems') {
      const hold = async (): Promise<void> => {
        note(journey, 'transaction in progress')
        await sleep(holdMs)
      }
      const send = async () => {
        const result = await forward(request)
        return { result, isApplied: result.status === 200 }
      }
      return inProgress.transact(request, send, { random, hold: holdMs > 0 ? hold : undefined })
    }
    const seen = inProgress.look(request, isStale, random, (kind) => note(journey, kind))
    const change = seen ?? chosen
    if (change === undefined) return forward(request)
    if (change.forwarded === undefined) return jsonAnswer(change.merge({}))
    const answer = await forward(request, change.forwarded)
    return answer.status === 200 ? jsonAnswer(change.merge(JSON.parse(answer.body.toString()) as Json)) : answer
  }

  /** Undefined: the connection breaks. */
  const meetFault = async (journey: Journey): Promise<Answer | undefined> => {
    const { request, random } = journey
    const { outage, isDenied, isCongested } = faultWindowAt(seed, clock.now(), rates)
    if (outage?.service === request.service) {
      note(journey, `${request.service} down`)
      if (outage.manner === 'error') return serverError(request, random)
      if (outage.manner === 'silent') await sleep(outage.until - clock.now())
      return undefined
    }
    if (isDenied(request)) {
      note(journey, 'denied')
      return denied(request)
    }
    if (request.operation === 'SendMessageBatch') {
      const refused = { applied: false, code: 'RequestThrottled' }
      const injectedResults = membersOf(request).map((entry) =>
        isCongested(entry.MessageGroupId) ? refused : undefined,
      )
      if (injectedResults.includes(refused))
        return pass(journey, { part: { ...failSome(request, injectedResults), kind: 'congested groups' } })
    }
    const fault = decideFault(request, rates, random)
    // These are counted later, when their exact kind is known.
    if (fault !== undefined && !['partial', 'inProgress', 'staleRead', 'staleIndex'].includes(fault))
      note(journey, fault)
    switch (fault) {
      case 'dropped':
        return undefined
      case 'answerLost':
        await pass(journey)
        return undefined
      case 'late':
        behind(sleep(between(random, 500, 8000)).then(() => pass(journey)))
        return undefined
      case 'delayed':
        await sleep(between(random, 100, 3000))
        return pass(journey)
      case 'duplicated': {
        const answers = [await pass(journey), await pass(journey)]
        return answers[random() < 0.5 ? 0 : 1]
      }
      case 'throttled':
        return throttled(request, random)
      case 'serverError':
        if (random() < 0.5) await pass(journey)
        return serverError(request, random)
      case 'partial':
        return pass(journey, { part: decidePartial(request, random) })
      case 'inProgress':
        return pass(journey, { holdMs: between(random, 500, 6000) })
      case 'staleRead':
        return pass(journey, { isStale: true })
      case 'staleIndex': {
        const known = indexAnswers.get(request.body.toString())
        if (known === undefined || clock.now() - known.at > OLDEST_INDEX_MS) return pass(journey)
        note(journey, fault)
        return known.answer
      }
      case undefined: {
        const answer = await pass(journey)
        if (request.label === 'Query index' && answer.status === 200)
          indexAnswers.set(request.body.toString(), { at: clock.now(), answer })
        return answer
      }
    }
  }

  /** Kills the process, or freezes it for a while: shorter or longer than its function may run. */
  const strike = async (journey: Journey, moment: Moment): Promise<Answer | undefined> => {
    const { request, random } = journey
    const { process: name } = request
    const isFrozen = random() < rates.frozen / (rates.killed + rates.frozen)
    const freezeMs = isFrozen ? between(random, FUNCTION_MS / 2, FUNCTION_MS * 2) : undefined
    const hit = async (): Promise<void> => {
      const pid = pids.get(name)
      if (pid === undefined) return
      process.kill(pid, freezeMs === undefined ? 'SIGKILL' : 'SIGSTOP')
      if (freezeMs === undefined) return
      const thawed = sleep(freezeMs).then(() => {
        if (pids.has(name)) process.kill(pid, 'SIGCONT')
      })
      onFrozen?.(name, thawed)
      await thawed
    }
    if (freezeMs === undefined) {
      counts.kills += 1
      journey.marks.push(`killed ${moment}`)
    } else note(journey, 'frozen')
    // A request of a frozen process arrives when the process continues.
    if (moment === 'before') return hit().then(() => (freezeMs === undefined ? undefined : pass(journey)))
    const answer = await pass(journey)
    // The process may or may not have read the answer a few milliseconds later.
    const delay = moment === 'applied' ? 0 : between(random, 1, 5)
    behind(new Promise((resolve) => setTimeout(resolve, delay)).then(hit))
    return moment === 'applied' && freezeMs === undefined ? undefined : answer
  }

  const proxy = await openProxy(async (request) => {
    const from = clock.now()
    const journey: Journey = { request, random: randomFor(seed, request.process, request.n), marks: [] }
    counts.requests += 1
    const moment = pids.has(request.process) ? momentOfDeath(request, rates.killed + rates.frozen) : undefined
    const answering = moment === undefined ? meetFault(journey) : strike(journey, moment)
    behind(answering)
    const answer = await answering.catch(() => undefined)
    trace.note({ request, answer, marks: journey.marks, from, to: clock.now() })
    return answer
  })

  /** Ends all faults and waits until everything that is late has arrived. */
  const quiet = async (): Promise<void> => {
    rates = NO_FAULTS
    faultsStopped.abort(new Error('faults stopped'))
    faultsStopped = new AbortController()
    setMaxListeners(0, faultsStopped.signal)
    while (underWay.size > 0) await Promise.all(underWay)
  }

  return {
    /**
     * The endpoint of both services for one process. Processes of one role have a number: `writer#12`. With a `pid`, the
     * process may be killed or frozen.
     */
    endpointFor: (name: string) => `${proxy.url}/${encodeURIComponent(name)}`,
    register: (name: string, pid: number) => void pids.set(name, pid),
    unregister: (name: string) => void pids.delete(name),
    setRates: (changes: Partial<FaultRates>) => {
      rates = { ...rates, ...changes }
    },
    quiet,
    trace: trace.linesWith,
    stop: async () => {
      await quiet()
      await proxy.close()
    },
  }
}
