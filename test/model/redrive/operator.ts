import { redrive } from '../../../src/ops/dead-letters/redrive.ts'
import type { Selection } from '../../../src/ops/selection.ts'
import type { Process } from '../stage/process.ts'
import type { Pass } from './plan.ts'
import { CONSUMER, type World } from './world.ts'

/** How long a dead operator's messages stay hidden, ms. */
const HOLD_MS = 120_000
/** Troubles that a pass may meet and yet be sure to have seen everything. */
const SLOW = /^slow/

type Begun = { readonly at: number; readonly letters: number; readonly troubledAt: number }

export type Operators = { readonly pass: (select: Pass['select']) => Promise<void> }

/** Operators, each pass a process of its own, and what must hold when one ends. */
export function createOperators(world: World): Operators {
  const { spawn, sqs, dynamo, dead, scheduler, queue, deadLetters, luck, wire, onStop } = world
  let under = 0
  /** When somebody last began or ended a pass, or died in one. */
  let changed = Number.NEGATIVE_INFINITY
  let troubledAt = Number.NEGATIVE_INFINITY
  onStop((process) => {
    if (process.role === 'operator') troubledAt = scheduler.now()
  })
  const passed = (process: Process, begun: Begun, seen: number): void => {
    const troubles = wire.met(process)
    const isAlone = under === 0 && changed === begun.at && begun.troubledAt < begun.at - HOLD_MS
    const { invisible } = deadLetters.depth()
    if (isAlone && troubles.length === 0 && invisible > 0)
      world.breach(`${process.name} has ended, and ${invisible} messages are hidden`)
    if (isAlone && troubles.every((trouble) => SLOW.test(trouble)) && seen < begun.letters)
      world.breach(`${process.name} has seen ${seen} of ${begun.letters}`)
  }
  const pass: Operators['pass'] = async (select) => {
    const process = spawn('operator')
    const begun = { at: scheduler.now(), letters: deadLetters.depth().visible, troubledAt }
    changed = begun.at
    under += 1
    let ended = false
    const end = (): void => {
      if (ended) return
      ended = true
      under -= 1
      if (under > 0) changed = scheduler.now()
    }
    process.onEnd(end)
    const consumer = { name: CONSUMER, ledgerTable: 'ledger', queueUrl: queue.url, deadLetterQueueUrl: deadLetters.url }
    const clients = { dynamo: dynamo.clientFor(process), sqs: sqs.clientFor(process), clock: process.clock }
    const half = dead.flatMap(({ id }) => (luck('half', id) < 0.5 ? [id] : []))
    const selections: Record<Pass['select'], Selection> = {
      all: { all: true },
      none: { ids: ['none'] },
      half: { ids: ['none', ...half] },
      one: { handler: `${CONSUMER}/one` },
    }
    const options = { select: selections[select], by: 'me' }
    const report = await redrive({ ...clients, consumers: [consumer] }, options).catch(() => undefined)
    end()
    // What it could not show again stays hidden for as long.
    if (wire.met(process).length > 0) troubledAt = scheduler.now()
    if (report !== undefined) passed(process, begun, report.done + report.kept + report.left + (report.cleared ?? 0))
  }
  return { pass }
}
