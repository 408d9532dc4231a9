import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { marshalItem } from '../../../src/aws/marshal.ts'
import { runningVersionOf } from '../../../src/handler/define/manifest.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { LEDGER_TABLE, OUTBOX_TABLE } from '../../../src/table/definition.ts'
import { encodeSent, queueHash } from '../../../src/table/sent.ts'
import { DAY } from '../../support/durations.ts'
import { eventId } from '../../support/identity.ts'
import { createClients } from './clients.ts'
import { startEngine } from './engine.ts'
import { type Item, identities, pendingRow, REGION, relayedRow, SOURCE, TYPE } from './events.ts'
import type { Figure, Part } from './figure.ts'

const CHILD = join(import.meta.dirname, 'verify-child.ts')
/**
 * Without a limit, Node.js sizes its heap by the machine, and collects garbage late. This one covers the young generation
 * too, which alone grows to over 100 MB in a long run.
 */
const HEAP = '--max-heap-size=160'
const RUNNING = runningVersionOf({ name: 'shop', handlers: [{ name: 'ship', types: [TYPE] }] })
/** One event in so many is lost. */
const LOST = 100

export type Measured = Readonly<
  Record<'checked' | 'unaccounted' | 'requests' | 'items' | 'seconds' | 'cpuSeconds' | 'megabytes', number>
>

/** Runs `verify` in a process of its own, on 10,000 and on 100,000 events of almost 1 KB, half of them in groups. */
export const measureVerify: Part = async (say) => {
  say('10,000 events')
  const small = await measure(10_000)
  say('100,000 events')
  const large = await measure(100_000)
  const growth = (key: keyof Measured, name: string, atMost: number): Figure[] => [
    { key: `verify${name}`, label: `verify 100,000 events: ${key}`, value: large[key] },
    {
      key: `verify${name}Growth`,
      label: '  times as many as for 10,000',
      value: large[key] / small[key],
      bound: { atMost },
    },
  ]
  return [
    ...growth('requests', 'Requests', 10.5),
    ...growth('items', 'Items', 10.5),
    ...growth('cpuSeconds', 'CpuSeconds', 15),
    // This has no bound. The local engine needs time for all remaining rows in each page of a scan, so its share is quadratic.
    { key: 'verifySeconds', label: "verify 100,000 events: seconds, with the engine's", value: large.seconds },
    {
      key: 'rssVerifyMb',
      label: 'verify 100,000 events: memory (RSS) with a heap of 160 MB, MB',
      value: large.megabytes,
      bound: { atMost: 256 },
    },
  ]
}

async function measure(events: number): Promise<Measured> {
  const at = Date.now() - DAY
  const queueUrl = 'http://127.0.0.1/000000000000/shop.fifo'
  const all = [...identities(events / 2, 'order'), ...identities(events / 2, 'customer', 10)]
  const sent = { S: encodeSent({ at, to: [queueHash(queueUrl, REGION)] }) }
  const done = { status: 'done', token: 't', lease: at, attempts: 0, runs: 1, due: 0, changed: at, round: 0 }
  function* outboxRows(): Iterable<Item> {
    for (const identity of all) yield { ...relayedRow(pendingRow(identity, at)), sent }
  }
  function* ledgerRows(): Iterable<Item> {
    const details = { expires: 4_000_000_000, version: RUNNING.version, event: { source: SOURCE, type: TYPE } }
    for (const identity of all.filter((_, n) => n % LOST > 0))
      yield marshalItem({ pk: eventId(identity), sk: 'shop/ship', ...done, ...details })
  }
  const engine = await startEngine([
    { name: 'outbox', definition: OUTBOX_TABLE, rows: outboxRows() },
    { name: 'ledger', definition: LEDGER_TABLE, rows: ledgerRows() },
  ])
  try {
    const { dynamo } = createClients('peer', { dynamo: engine.endpoint, sqs: engine.endpoint })
    await createLedger({ client: dynamo, tableName: 'ledger' }).noteManifest?.({ ...RUNNING, queueUrl })
    const { stdout } = await promisify(execFile)(process.execPath, [HEAP, CHILD, engine.endpoint, queueUrl])
    const measured: Measured = JSON.parse(stdout)
    if (measured.checked !== events || measured.unaccounted !== events / LOST)
      throw new Error(`verify has found ${stdout}`)
    return measured
  } finally {
    engine.stop()
  }
}
