import { sha256 } from '../../../src/event/event.ts'
import { type RowState, rowState } from '../../../src/table/row.ts'
import { withoutManifests } from '../../support/services/ledger-rows.ts'
import { REGION } from '../simulator/simulator.ts'
import { type Committed, shortName } from './observations.ts'
import { CONSUMERS, HANDLERS } from './plan.ts'
import { destinationsOf } from './row-rules.ts'
import type { World } from './world.ts'

/** Describes the unfinished outbox rows, ledger items and queue messages. The list is empty when all work is done. */
export function unfinished({ outbox, ledger, queue, transcript }: World, keepsDead: boolean): string[] {
  const isOpen = (state: RowState): boolean =>
    state === 'pending' || state === 'scheduled' || (state === 'dead' && !keepsDead)
  const rows = outbox.items().filter((item) => isOpen(rowState(item.shard?.S)) && item.region?.S === REGION)
  const entries = ledger.items().filter(({ status, data }) => (status?.S ?? 'done') !== 'done' || data !== undefined)
  const queues = CONSUMERS.flatMap(({ queue: name }) => [name, name.replace('.', '-dead.')]).flatMap((name) => {
    const { visible, invisible } = queue(name).depth()
    return visible + invisible === 0 ? [] : [`${visible + invisible} messages in ${name}`]
  })
  return [
    ...rows.map(({ pk, sk, shard }) => `row ${pk?.S} ${Number(sk?.S) || ''} ${rowState(shard?.S)}`),
    ...entries.map(({ pk, sk, status }) => `ledger ${transcript.nameOf(pk?.S ?? '')} ${sk?.S} ${status?.S}`),
    ...queues,
  ]
}

/** Checks the invariants that must hold after faults have stopped and all work is done. */
export function checkEnd(world: World): void {
  checkWrites(world)
  for (const row of world.observations.committed) checkEvent(world, row)
  checkNothingElse(world)
}

function checkEvent({ observations, data, outbox }: World, row: Committed): void {
  const state = rowState(outbox.get(row.pk, row.sk)?.shard?.S)
  if (state === 'dead') return
  const short = shortName(row.identity)
  const isOurs = row.region === REGION
  if (!isOurs && rowState(outbox.get(row.pk, row.sk)?.shard?.S) !== 'pending')
    observations.violation(`${short}: the row is no longer pending, but only the relay of its own Region may send it`)
  for (const { name: consumer, queue } of CONSUMERS) {
    const routed = destinationsOf(row).includes(queue) ? 1 : 0
    const wanted = isOurs ? routed + (queue === 'q1.fifo' ? (observations.again.get(row.id) ?? 0) : 0) : 0
    for (const handler of HANDLERS) {
      const name = `${consumer}/${handler}`
      const committed = Number(data.get(`effect ${row.id} ${name}`, '-')?.n?.N ?? 0)
      const outside = observations.effects.filter((effect) => effect.id === row.id && effect.name === name)
      const isWaived = observations.waived.has(`${row.id} ${name}`)
      if (handler === 'commit' && committed !== wanted && !(isWaived && committed < wanted))
        observations.violation(`${short}: ${name} committed its write ${committed} times; expected ${wanted}`)
      if (handler === 'plain' && (outside.length < wanted || (wanted === 0 && outside.length > 0)))
        observations.violation(
          `${short}: ${name} called the external service ${outside.length} times; expected ${wanted === 0 ? 0 : `at least ${wanted}`}`,
        )
      if (outside.some(({ key }) => key !== sha256(`${row.id} ${name}`)))
        observations.violation(
          `${short}: ${name} got an idempotency key that is not the hash of the event id and handler name`,
        )
    }
  }
}

/** Checks that each transaction was applied at most once, and that `transact` reported its real outcome. */
function checkWrites({ observations, data }: World): void {
  for (const { mark, said } of observations.results.values()) {
    const times = Number(data.get(mark, '-')?.n?.N ?? 0)
    if (times > 1)
      observations.violation(`${mark}: one call of transact was applied ${times} times; expected at most once`)
    if (said === 'committed' && times !== 1)
      observations.violation(`${mark}: transact reported a commit, but the transaction was applied ${times} times`)
    if ((said === 'failed' || said === 'duplicate') && times !== 0)
      observations.violation(`${mark}: transact reported "${said}", but the transaction was applied`)
  }
}

/** Checks that every handler effect and ledger row belongs to a committed event. */
function checkNothingElse({ observations, data, ledger }: World): void {
  const known = new Set(observations.committed.map(({ id }) => id))
  for (const { id } of observations.effects)
    if (!known.has(id))
      observations.violation(`a handler called the external service for event ${id}, which no producer committed`)
  for (const item of withoutManifests(ledger.items()))
    if (!known.has(item.pk?.S ?? '') && !item.pk?.S?.startsWith('hold '))
      observations.violation(`the ledger has a row for event ${item.pk?.S}, which no producer committed`)
  for (const item of data.items()) {
    const [kind, id = ''] = (item.pk?.S ?? '').split(' ')
    if (kind === 'effect' && !known.has(id))
      observations.violation(`a handler committed a write for event ${id}, which no producer committed`)
  }
}
