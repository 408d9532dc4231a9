import { redrive } from '../../../src/ops/dead-letters/redrive.ts'
import type { Selection } from '../../../src/ops/selection.ts'
import type { Process } from '../simulator/process.ts'
import type { Pass } from './plan.ts'
import { CONSUMER, type World } from './world.ts'

/** How long the DLQ messages that a redrive has received stay invisible if its process crashes. */
const HOLD_MS = 120_000
/** Matches the faults that are only delays. Despite those, a redrive must examine every dead letter. */
const SLOW = /^slow/

type Begun = { readonly at: number; readonly letters: number; readonly lastFaultAt: number }

export type Operators = { readonly pass: (select: Pass['select']) => Promise<void> }

/**
 * Returns `pass`, which runs one `redrive` command in a new process. If nothing disturbed the command, it must have
 * examined every DLQ message, and left none invisible.
 */
export function createOperators(world: World): Operators {
  const { spawn, sqs, dynamo, dead, scheduler, queue, deadLetters, randomAt, wire, onStop } = world
  let under = 0
  /** When a redrive last started, or ended while another was running. This shows whether redrives overlapped. */
  let changed = Number.NEGATIVE_INFINITY
  let lastFaultAt = Number.NEGATIVE_INFINITY
  onStop((process) => {
    if (process.role === 'operator') lastFaultAt = scheduler.now()
  })
  const passed = (process: Process, begun: Begun, seen: number): void => {
    const faults = wire.met(process)
    const isAlone = under === 0 && changed === begun.at && begun.lastFaultAt < begun.at - HOLD_MS
    const { invisible } = deadLetters.depth()
    if (isAlone && faults.length === 0 && invisible > 0)
      world.violation(
        `${process.name} finished its redrive, but left ${invisible} DLQ messages invisible instead of releasing them`,
      )
    if (isAlone && faults.every((fault) => SLOW.test(fault)) && seen < begun.letters)
      world.violation(
        `${process.name} finished its redrive, but its report covers only ${seen} of ${begun.letters} DLQ messages`,
      )
  }
  const pass: Operators['pass'] = async (select) => {
    const process = spawn('operator')
    const begun = { at: scheduler.now(), letters: deadLetters.depth().visible, lastFaultAt }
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
    const half = dead.flatMap(({ id }) => (randomAt('half', id) < 0.5 ? [id] : []))
    const selections: Record<Pass['select'], Selection> = {
      all: { all: true },
      none: { ids: ['none'] },
      half: { ids: ['none', ...half] },
      one: { handler: `${CONSUMER}/one` },
    }
    const options = { select: selections[select], by: 'me', outOfOrder: true }
    const report = await redrive({ ...clients, consumers: [consumer] }, options).catch(() => undefined)
    end()
    // After a fault, the command may have left messages invisible for `HOLD_MS`, just as after a crash.
    if (wire.met(process).length > 0) lastFaultAt = scheduler.now()
    if (report !== undefined) passed(process, begun, report.done + report.kept + report.left + (report.cleared ?? 0))
  }
  return { pass }
}
