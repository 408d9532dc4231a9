import { fromItem } from '../../../src/ledger/dynamo-ledger.ts'
import type { LocalQueue } from '../../../src/testing/sqs/local-queue.ts'
import { createRedriveRules } from '../redrive/redrive-rules.ts'
import type { Item } from '../stage/dynamo.ts'
import type { Role } from '../stage/faults.ts'
import { HINT_QUEUES } from '../stage/hints.ts'
import type { Process } from '../stage/process.ts'
import { openStage, type Stage } from '../stage/stage.ts'
import { type Books, count, createBooks, roundKey } from './books.ts'
import { watchLedger } from './ledger-rules.ts'
import { CONSUMERS, type Plan } from './plan.ts'
import { watchProgress } from './progress-rules.ts'
import { faultOfCopy, watchHandling, watchQueues } from './queue-rules.ts'
import { watchRequests } from './request-rules.ts'
import { watchRows } from './row-rules.ts'
import { watchSends } from './send-rules.ts'

/** Ten are on their way before the first can have failed, and each may be tried again before the third has. */
export const MAX_SILENT_REQUESTS = 13
const DAY_MS = 86_400_000
/** What stands for content that the second queue does not take yet. */
export const REFUSED = 'refuse-me'

/** The stage of a plan, and what was seen on it. */
export type World = Stage & {
  readonly plan: Plan
  readonly books: Books
  readonly queue: (name: string) => LocalQueue
  /** Seconds of the plan count from here. */
  readonly beginChapter: (chapter: number) => void
  /** Runs of each handler for each event. */
  readonly runs: Map<string, number>
  /** Events whose messages a process knows to be somebody else's by now. */
  readonly lost: Map<Process, Set<string>>
  /** Told of a relay or sweeper that has ended by itself. */
  readonly ended: (process: Process) => void
  /** What a process has claimed alone and will not end: once it lapses it counts as that handler's own crash. */
  readonly noteCrashes: (process: Process) => void
}

export function createWorld(plan: Plan): World {
  let chapterBegun = 0
  const skew = (role: Role): number => (plan.skews[role] ?? 0) * 1000
  const refuses = (queue: string, { MessageBody }: { readonly MessageBody: string }) => {
    progress.offered(queue, MessageBody)
    const lasts = !stage.isCalm() && scheduler.now() < chapterBegun + plan.refusesFor * 1000
    return lasts && queue === 'q2.fifo' && MessageBody.includes(REFUSED)
      ? { code: 'InvalidMessageContents', message: 'not these characters', senderFault: true }
      : undefined
  }
  const stage = openStage({
    ...plan,
    outages: [],
    /**
     * Writers differ among each other: the later one of a group may be the earlier one by its clock. By a day and more they
     * do not, since the first events of a group would then be numbered in two days: there all are wrong alike.
     */
    skewOf: (role, name) => {
      const isOne = role === 'writer' && skew(role) < DAY_MS && stage.luck('skewed', name) < 0.5
      return isOne ? 0 : skew(role)
    },
    onRefused: (process, item) => {
      checkOwn(process, item)
      const isOwnEnd = item.status?.S === 'done' && process.owns(item.token?.S ?? '')
      if (isOwnEnd && wire.met(process).length === 0)
        breach(`${process.name} ends once more what its commit has ended: ${item.sk?.S}`)
    },
    onLook: (process) => sends.looks(process),
    onRead: (process, keys, begun) => sends.readAt(process, keys, begun),
    refuses,
    onSend: (process, entries) =>
      sends.sending(
        process,
        entries.map(({ MessageBody }) => MessageBody),
      ),
    onSpoilt: (by, queue, entries) => requests.condemned(by, queue, entries),
    onTwice: (queue) => breach(`two entries of one group in one request to ${queue}`),
    onRefuse: (entry) => redrives.notTaken(entry),
    onAccept: (accepted) => {
      if (HINT_QUEUES.includes(accepted.queue)) return
      rules.accepted(accepted)
      sends.accepted(accepted)
      redrives.accepted(accepted)
      requests.accepted(accepted)
      const fault = accepted.queue.includes('-dead') ? faultOfCopy(accepted.entry, ledger) : undefined
      if (fault !== undefined) breach(fault)
    },
  })
  const { scheduler, story, wire, sqs, outbox, ledger, breach } = stage
  const { nameOf } = story
  const { now } = scheduler
  const books = createBooks(stage)
  const lost = new Map<Process, Set<string>>()
  /** A process asks the ledger for nothing of a message that it knows to be somebody else's. */
  const checkOwn = (process: Process | undefined, item: Item | undefined): void => {
    if (process !== undefined && lost.get(process)?.has(item?.pk?.S ?? ''))
      breach(`${process.name} asks for ${nameOf(item?.pk?.S ?? '')}, whose message is not its own`)
  }
  const queues = new Map<string, LocalQueue>()
  for (const { queue } of CONSUMERS)
    for (const name of [queue, queue.replace('.', '-dead.')])
      queues.set(name, sqs.create(name, { VisibilityTimeout: String(plan.visibility) }))
  const rules = watchQueues({ rows: outbox, ledger, books, nameOf })
  const progress = watchProgress(stage, plan)
  const requests = watchRequests({ wire, breach })
  const redrives = createRedriveRules(stage, true)
  const sends = watchSends({ rows: outbox, plan, now, breach, nameOf })
  watchRows(outbox, books, { has: rules.has, refuses: (queue, body) => queue === 'q2.fifo' && body.includes(REFUSED) })
  outbox.onChange(sends.changed)
  watchLedger(ledger, books, { skew: Math.abs(skew('consumer')), nameOf })
  ledger.onChange(({ after, by }) => checkOwn(by, after))
  watchHandling({ rows: outbox, ledger, books, nameOf })
  const noteCrashes = (process: Process): void => {
    for (const item of ledger.items()) {
      const entry = fromItem(item)
      if (entry?.status === 'alone' && process.owns(entry.token)) count(books.spent, roundKey(entry))
    }
  }
  stage.onStop(noteCrashes)
  return {
    ...stage,
    plan,
    books,
    queue: (name) => queues.get(name) as LocalQueue,
    beginChapter: (chapter) => {
      chapterBegun = now()
      stage.trouble(plan.chapters[chapter]?.outages ?? [])
    },
    runs: new Map(),
    lost,
    noteCrashes,
    ended: requests.ended,
  }
}
