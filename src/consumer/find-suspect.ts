import type { Invocation } from '../handler/task/invocation.ts'
import { type Job, planJobs } from '../handler/task/jobs.ts'
import { claimRequest } from '../handler/task/task.ts'
import { isTooLateToStart, readInTime } from '../handler/timeout/request-limit.ts'
import { type ClaimDecision, type ClaimRequest, decideClaim } from '../ledger/claim/decide-claim.ts'
import type { HoldReader } from '../ledger/dead-letters/hold-reader.ts'
import type { LedgerRow } from '../ledger/format/ledger-row.ts'
import { type LedgerUnavailable, unavailable } from '../ledger/store/unavailable.ts'
import { usesHold } from './hold.ts'
import type { Message } from './message.ts'
import { beginWalk, firstToRun } from './release-rules.ts'
import { isLastDelivery } from './retention.ts'
import { type ConsumerDependencies, taskOf } from './run-job.ts'

/** `free` has the groups that were not held when the batch began. */
type Search = { readonly invocation: Invocation; readonly free: ReadonlySet<string>; readonly reader: HoldReader }

/** What a claim would answer to one run that this message drives. */
type Look = { readonly message: Message; readonly status: ClaimDecision['status'] | undefined }

/** Finds the suspect with the highest receive count, so that none starves. */
export async function findSuspect(
  dependencies: ConsumerDependencies,
  messages: readonly Message[],
  search: Search,
): Promise<{ readonly suspect?: Message | undefined; readonly checkedForSuspects: boolean }> {
  const { ledger, registry, logger, clock } = dependencies
  const time = search.invocation
  const known = messages.filter((message) => message.receiveCount > 1 && planJobs(message, registry).length > 0)
  if (known.length === 0) return { checkedForSuspects: true }
  if (isTooLateToStart(clock, { time })) return { checkedForSuspects: false }

  const looks = await readInTime(clock, { time }, lookAtRuns(dependencies, known, search).catch(unavailable))
  if ('status' in looks) {
    const { status: _, ...failure } = looks
    logger.warn('ledger unavailable', { ...failure, table: ledger.tableName })
    return { checkedForSuspects: false }
  }

  let suspect: Message | undefined
  // Only the first unfinished message of each group can have caused a crash. The next message can look interrupted too,
  // because of its early claim. That message cannot run yet, so retrying it in isolation would only delay the other
  // groups.
  const firstUnfinished = new Map<string, Message>()
  for (const { message, status } of looks) {
    if ((firstUnfinished.get(message.group) ?? message) !== message) continue
    if (status === 'free' || status === 'deferred') firstUnfinished.set(message.group, message)
    if (status !== 'suspect') continue

    // On its last delivery, a suspect is not retried. It becomes a dead letter, which needs no isolation.
    if (isLastDelivery(dependencies, message)) firstUnfinished.set(message.group, message)
    else if (message.receiveCount > (suspect?.receiveCount ?? 0)) suspect = message
  }
  return { suspect, checkedForSuspects: true }
}

async function lookAtRuns(
  dependencies: ConsumerDependencies,
  messages: readonly Message[],
  search: Search,
): Promise<readonly Look[] | LedgerUnavailable> {
  const asked = messages.flatMap((message) => planJobs(message, dependencies.registry).map((job) => ({ message, job })))
  const [decisions, parked] = await Promise.all([
    dependencies.ledger.look(asked.map(({ message, job }) => requestOf(search, message, job))),
    Promise.all(messages.map((message) => lookAtParked(dependencies, message, search))),
  ])
  if ('status' in decisions) return decisions

  const own = Map.groupBy(
    asked.map(({ message }, n): Look => ({ message, status: decisions[n]?.status })),
    ({ message }) => message,
  )
  return messages.flatMap((message, n) => [...(parked[n] ?? []), ...(own.get(message) ?? [])])
}

/**
 * In a held group, a crashed process may have been running a parked event, which has its own `maxAttempts` and backoff.
 * The message's own event can be the cause too, because it may run ahead of the hold.
 */
async function lookAtParked(
  dependencies: ConsumerDependencies,
  message: Message,
  search: Search,
): Promise<readonly Look[]> {
  const { ledger, registry, clock } = dependencies
  const jobs = planJobs(message, registry).filter((job) => usesHold(message, job))
  if (jobs.length === 0 || (search.free.has(message.group) && message.rerun === undefined)) return []

  const requests = jobs.map((job) => requestOf(search, message, job))
  const places = new Map((await ledger.letters.holdsOf(requests, message)).map((place) => [place.hold.id, place]))
  const firsts = await Promise.all(
    [...places.values()].map((place) => firstToRun(beginWalk(dependencies, search.reader, message, place))),
  )
  return firsts.flatMap((first): Look[] => {
    if (first === undefined) return []
    const request = requestOf(search, first.message, first.job, first.row)
    return [{ message, status: decideClaim(first.row, request, clock.now()).status }]
  })
}

function requestOf({ invocation }: Search, message: Message, job: Job, parked?: LedgerRow): ClaimRequest {
  const groupState = { hasProgressed: false, hasUsedTime: false, isTooSlow: false }
  return claimRequest(taskOf({ message, invocation, alone: false, groupState, ...(parked && { parked }) }, job))
}
