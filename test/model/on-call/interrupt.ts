import type { OutboxSystem } from '../../../src/ops/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { noAnswer } from '../simulator/faults.ts'
import type { Site } from '../simulator/site.ts'
import type { Cut } from './plan.ts'

type Client = { readonly send: (command: object, options?: object) => Promise<{ readonly Count?: number }> }

export type Ended = {
  /** Whether the command came as far as the cut. */
  readonly wasCut: boolean
  /** Whether it has returned a result. */
  readonly isWhole: boolean
}

/** Runs a command in a process of its own, and cuts it at one request. Reads of an index are not counted: most are empty. */
export async function runCut(
  site: Site,
  command: (system: OutboxSystem) => Promise<unknown>,
  cut?: Cut,
): Promise<Ended> {
  const process = site.spawn('operator')
  const system = site.systemOf(process)
  const ended = { wasCut: false, isWhole: false }
  let requests = 0
  const cutting = <Whole>(client: Whole): Whole => {
    const send: Client['send'] = async (request, options) => {
      const sendIt = () => (client as Client).send(request, options)
      if ('IndexName' in Object(request).input || requests++ !== cut?.at) return sendIt()
      ended.wasCut = true
      if (cut.how !== 'before') await sendIt().catch(() => {})
      if (cut.how === 'lost') throw noAnswer()
      return new Promise(() => process.kill(`${cut.how} request ${cut.at}`))
    }
    return { ...client, send }
  }
  site.scheduler.in(0, async () => {
    try {
      await command({ ...system, dynamo: cutting(system.dynamo), sqs: cutting(system.sqs) } as OutboxSystem)
      ended.isWhole = true
    } catch (error) {
      if (!ended.wasCut) site.violation(`the command threw ${error}`)
    }
    process.kill('at its end')
  })
  if (!(await site.until(() => !process.isAlive(), 30 * MINUTE))) site.violation('stuck: the command did not end')
  // Requests that were on their way still arrive.
  await site.pass(100)
  return ended
}
