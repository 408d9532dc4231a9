import * as fc from 'fast-check'
import { it } from 'vitest'
import { permanentError } from '../../../src/base/errors.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { redrive } from '../../../src/ops/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { faultsOf } from '../simulator/fault-arbitraries.ts'
import { holds } from '../simulator/holds.ts'
import { count, nameOf, openSite } from '../simulator/site.ts'

const SECRET = 'ann@example.com'
const HANDLERS = ['charge', 'mail']
const BACKLOG_MS = 10_000

const plans = fc.record({
  seed: fc.nat(),
  faults: faultsOf({ consumer: ['BatchExecuteStatement', 'TransactWriteItems', 'UpdateItem', 'any'] }, [1, 4]),
  workers: fc.constantFrom(1, 1, 2, 3),
  concurrency: fc.constantFrom(1, 2, 4),
  /**
   * The events to write. `fate` is how the `mail` handler behaves until the test fixes it. With `relapses`, the handler
   * also fails once after the fix.
   */
  events: fc.array(
    fc.record({
      group: fc.constantFrom('g', 'g', 'h', undefined),
      fate: fc.constantFrom('ok', 'ok', 'ok', 'dies', 'dies', 'relapses', 'hangs'),
    }),
    { minLength: 1, maxLength: 8, size: 'max' },
  ),
  /** The number of groups that have a long backlog of slow events. */
  backlogs: fc.constantFrom(0, 0, 0, 1, 2),
  daysUntilRedrive: fc.constantFrom(0, 31),
  onDeadLetter: fc.constantFrom('hold', 'continue'),
})

it('workers keep handling events despite hanging handlers and long backlogs', { timeout: 600_000 }, () =>
  holds(plans, 40, async ({ events, backlogs, daysUntilRedrive, onDeadLetter, ...options }) => {
    let isFixed = false
    const site = openSite({
      ...options,
      runner: 'worker',
      handlers: ({ clock }) => [
        on('slow', 'slow', () => clock.sleep(BACKLOG_MS)),
        on('t', 'charge', (event, context) => count('charge', event, context)),
        on(
          't',
          'mail',
          (event, context) => {
            if (isFixed && event.data === 'relapses' && context.attempt === 1) throw new Error(SECRET)
            if (isFixed || event.data === 'ok') return count('mail', event, context)
            if (event.data === 'hangs') return new Promise(() => {})
            throw permanentError(`${nameOf(event)} of ${SECRET}`)
          },
          { maxAttempts: 2, backoff: { firstSeconds: 20 }, onDeadLetter },
        ),
      ],
    })
    const { violation, effects } = site
    for (let n = 0; n < backlogs * 150; n += 1) site.write(`long${n % backlogs}-`, { type: 'slow' })
    await site.pass(1000)
    const written = events.map(({ group, fate }) => ({ ...site.write(group, { data: fate }), fate }))
    const inShard = (prefix: string) =>
      written.filter(({ key }) => site.outbox.get(key.pk, key.sk)?.shard?.S?.startsWith(prefix))
    const isHeld = (group: string | undefined): boolean =>
      onDeadLetter === 'hold' && group !== undefined && inShard('d#').some((dead) => dead.group === group)
    const ready = () => inShard('w#').filter(({ group }) => !isHeld(group))
    const settle = async (): Promise<void> => {
      const hung = written.filter(({ fate }) => fate === 'hangs')
      // A worker waits ten leases of 30 s for the handler of an event in a group.
      const minutes = hung.reduce((sum, { group }) => sum + (group === undefined ? 2 : 6), 10)
      if (!(await site.until(() => ready().length === 0, minutes * MINUTE)))
        violation(`stuck: ${ready().map(({ name }) => name)} beside ${hung.length} hung, ${backlogs} backlogs`)
      await site.pass(5000)
    }
    await settle()
    if (site.violations.length > 0) return site
    site.stopFaults()
    await site.restart(daysUntilRedrive * DAY)
    isFixed = true
    const dead = inShard('d#')
    const before = onDeadLetter === 'hold' ? 0 : effects.length
    const { done } = await site.operate((system) =>
      redrive(system, { outOfOrder: onDeadLetter === 'continue', select: { all: true }, by: 'me' }),
    )
    await settle()

    if (done !== dead.length) violation(`untrue: the redrive reports ${done} of ${dead.length}`)
    for (const effect of written.flatMap(({ name }) => HANDLERS.map((handler) => `${handler} ${name}`))) {
      const times = effects.filter((one) => one === effect).length
      if (times !== 1) violation(`${times === 0 ? 'lost' : 'doubled'}: ${effect}`)
    }
    for (const group of ['g', 'h']) {
      const order = effects.slice(before).filter((effect) => effect.startsWith(`mail ${group}`))
      if (order.join() !== order.toSorted().join()) violation(`reordered: ${order}`)
    }
    if (site.logs.some((line) => line.includes(SECRET))) violation('leaked: a log has the text of an error')
    return site
  }),
)
