import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { OUTBOX_TABLE } from '../../../src/table/definition.ts'
import { createClients } from './clients.ts'
import { startEngine } from './engine.ts'
import { type Item, pendingRow, putRows, REGION, relayedRow, SOURCE, streamBatch } from './events.ts'
import type { Part } from './figure.ts'
import { startStub } from './stub.ts'

const CHILD = join(import.meta.dirname, '../../integration/pipeline/large-batch-child.ts')

/**
 * Measures the memory that a relay needs for a batch of 6 MB, the largest that Lambda delivers. It runs in its own
 * process.
 */
export const measureMemory: Part = async (say) => {
  const stub = await startStub()
  const engine = await startEngine([{ name: 'outbox', definition: OUTBOX_TABLE }])
  const peak = async (rows: readonly Item[]): Promise<number> => {
    const given = [engine.endpoint, stub.endpoint, 'outbox', stub.queueUrl, REGION]
    const child = spawn(process.execPath, ['--max-old-space-size=160', CHILD, ...given], {
      stdio: ['pipe', 'pipe', 'inherit'],
    })
    child.stdin.end(JSON.stringify({ Records: streamBatch(rows) }))
    const { failures, megabytes } = JSON.parse((await text(child.stdout)).trim().split('\n').at(-1) ?? '')
    const { items } = await stub.counts()
    if (failures !== 0 || items['SendMessageBatch'] !== rows.length) throw new Error('the batch was not relayed')
    return megabytes
  }
  const { dynamo } = createClients('peer', { dynamo: engine.endpoint, sqs: stub.endpoint })

  say('15 unordered events')
  const unordered = Array.from({ length: 15 }, (_, n) =>
    pendingRow({ source: SOURCE, key: `k${n}` }, Date.now(), large(398)),
  )
  await putRows(dynamo, 'outbox', unordered)
  const unorderedPeak = await peak(unordered)
  say('60 groups, each with six earlier events as large')
  const newest: Item[] = []
  for (let group = 0; group < 60; group += 1) {
    const row = (n: number) =>
      pendingRow({ source: SOURCE, group: `large${group}`, sequence: n }, Date.now(), large(95))
    newest.push(row(7))
    await putRows(dynamo, 'outbox', [...[1, 2, 3, 4, 5, 6].map((n) => relayedRow(row(n))), row(7)])
  }
  const value = Math.max(unorderedPeak, await peak(newest))
  stub.stop()
  engine.stop()
  const label = 'relay: memory (RSS) for a batch of 6 MB, MB'
  return [{ key: 'rssRelay6MbBatchMb', label, value, bound: { atMost: 256 } }]
}

/** Creates data with this size as gzip, in KB. As text it is a third larger. */
function large(kilobytes: number): object {
  return { data: randomBytes(kilobytes * 1000).toString('base64') }
}
