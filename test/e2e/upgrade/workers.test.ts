import { expect, it } from 'vitest'
import { seededRandom } from '../../../src/cli/demo/chance.ts'
import { LAST_RELEASE, load, type Release, type Untyped } from '../../support/project/released.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'
import { upTo } from '../../support/up-to.ts'

const GROUPS = ['a', 'b', 'c', 'd', undefined, undefined]

it.each([
  ['workers', 1],
  ['workers', 2],
  ['claimers', 3],
] as const)(
  '%s of the last release share a table with current ones, and handle each event once and in order (seed %i)',
  async (kind, seed) => {
    const kit = openWiredWorkers()
    const random = seededRandom(seed)
    const clock = { ...kit.clock, random }
    const effects: string[] = []
    const takers = new Set<string>()
    kit.rows.onChange(({ after }) => {
      if (after?.['pk']?.S?.startsWith('effect ')) effects.push(after['pk'].S.slice('effect '.length))
    })
    const stop = new AbortController()

    /** The options of one process, and a function that kills it. */
    async function open(version: Release | 'main') {
      const api = await load(version, 'src/consumer/index.ts', 'src/worker/index.ts')
      let isAlive = true
      const options = { ...kit.wired(() => isAlive), clock, leaseSeconds: 10 }
      const ledger = api.createLedger({ client: options.client, tableName: kit.ledger.tableName, clock })
      const kill = (): void => {
        isAlive = false
      }
      return { api, options: { ...options, ledger }, kill }
    }
    async function startWorker(version: Release | 'main'): Promise<() => void> {
      const { api, options, kill } = await open(version)
      const handle = async ({ data }: Untyped, { commit }: Untyped): Promise<void> => {
        await clock.sleep(random() * 1500)
        const luck = random()
        if (luck < 0.1) throw new Error('no')
        if (luck < 0.2) throw api.retryLater({ seconds: luck < 0.15 ? 2 : 40, all: luck < 0.12 })
        await commit([
          { Put: { TableName: options.tableName, Item: { pk: { S: `effect ${data}` }, sk: { S: clock.id() } } } },
        ])
        takers.add(`worker of ${version}`)
      }
      const handlers = [
        api.on('order.placed', 'h', handle, { maxAttempts: 100, rateLimit: { runs: 4, perSeconds: 1 } }),
      ]
      void api.runWorker({ ...options, name: 'shop', handlers, concurrency: 2, signal: stop.signal })
      return kill
    }
    async function startClaimer(version: Release | 'main'): Promise<void> {
      const { api, options } = await open(version)
      const claimer = api.createClaimer({ ...options, consumer: 'shop', handler: 'h', maxAttempts: 100 })
      const loop = async (): Promise<void> => {
        while (!stop.signal.aborted) {
          for (const { event, acknowledge, fail } of await claimer.claim({ limit: 1 })) {
            await clock.sleep(500)
            if (random() < 0.2) await fail('no')
            else {
              effects.push(event.data)
              takers.add(`claimer of ${version}`)
              await acknowledge()
            }
          }
          await clock.sleep(2000)
        }
      }
      void loop()
    }

    const versions = [LAST_RELEASE, 'main'] as const
    const kills: (() => void)[] = []
    for (const version of versions) {
      if (kind === 'workers') kills.push(await startWorker(version))
      else await startClaimer(version)
    }
    const written: string[] = []
    for (const round of upTo(20)) {
      const events = GROUPS.map((group, n) => ({ group, data: `${group ?? `k${n}`} ${round}` }))
      await kit.write(...events)
      written.push(...events.map(({ data }) => data))
      await kit.pass(2000)
      if (kind === 'claimers' || round % 5 > 0) continue
      kills[round % 2]?.()
      kills[round % 2] = await startWorker(versions[round % 2] ?? 'main')
    }
    await kit.drain()
    stop.abort()

    expect(effects.toSorted()).toEqual(written.toSorted())
    for (const group of GROUPS.filter((group) => group !== undefined)) {
      const inGroup = (names: readonly string[]) => names.filter((name) => name.startsWith(`${group} `))
      expect(inGroup(effects)).toEqual(inGroup(written))
    }
    expect(takers.size).toBe(2)
  },
)
