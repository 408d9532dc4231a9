import { verify } from '../../../src/ops/index.ts'
import { peakKilobytes } from '../../support/peak-memory.ts'
import { createClients } from './clients.ts'
import type { Measured } from './verify.ts'

const [endpoint = '', queueUrl = ''] = process.argv.slice(2)
const { dynamo, sqs } = createClients('peer', { dynamo: endpoint, sqs: endpoint })
let [requests, items] = [0, 0]
dynamo.middlewareStack.add(
  (next) => async (args) => {
    const result = await next(args)
    const { Items = [], Responses = {} } = result.output as { Items?: unknown[]; Responses?: Record<string, unknown[]> }
    requests += 1
    items += Items.length + Object.values(Responses).flat().length
    return result
  },
  { step: 'initialize' },
)

const consumers = [{ name: 'shop', ledgerTable: 'ledger', queueUrl, deadLetterQueueUrl: `${queueUrl}-dead.fifo` }]
const begun = performance.now()
const usedBefore = process.cpuUsage()
const { checked, unaccounted } = await verify(
  { dynamo, sqs, outboxTable: 'outbox', consumers },
  { onEstimate: () => true },
)
const seconds = (performance.now() - begun) / 1000
const { user, system } = process.cpuUsage(usedBefore)
const [cpuSeconds, megabytes] = [(user + system) / 1e6, peakKilobytes() / 1024]
const measured: Measured = { checked, unaccounted, requests, items, seconds, cpuSeconds, megabytes }
process.stdout.write(JSON.stringify(measured))
dynamo.destroy()
