import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { permanentError } from '../../../src/base/errors.ts'
import { runCli } from '../../../src/cli/run-cli.ts'
import type { ConsoleInfo } from '../../../src/console/views/api.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { listDeadLetters } from '../../../src/ops/dead-letters/list-dead-letters.ts'
import { pause } from '../../../src/ops/pause/pause.ts'
import { readStatus } from '../../../src/ops/status/status.ts'
import { EXIT, runCommand } from '../../support/command-line.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'
import { serveParameters, startSystemWithCli } from '../../support/setups/system-with-cli.ts'

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

const fail = on('order.placed', 'run', () => {
  throw permanentError('refused')
})
const BLUE = '--system Blue-Depot/Outbox'
const WITH_BLUE = '--with-consumer Blue-Audit/Consumer'
const WITH_GREEN = '--with-consumer Green-Audit/Consumer'
const type = (line: string, env: Record<string, string> = {}) => runCommand(line.split(' '), env)

/**
 * Sets up an account with one outbox per stage. The Blue outbox sends to the consumer `shop`. The consumers `blue` and
 * `green` are in separate stacks behind event buses, so no outbox lists their queues.
 */
async function openAccount({ stages = ['Blue', 'Green'], greenQueues = [] as unknown } = {}) {
  const service = { handlers: [fail] }
  const world = await startSystemWithCli(engine.client, { shop: service, blue: service, green: service })
  const [shop, blue, green] = world.system.consumers.map((one) => ({ kind: 'consumer', ...one, handler: 'function' }))
  const outbox = (stage: string) => ({
    kind: 'outbox',
    outboxTable: stage === 'Blue' ? world.system.outboxTable : 'green-outbox',
    relay: 'relay',
    sweeper: 'sweeper',
    queues: stage === 'Blue' ? [shop?.queueUrl] : greenQueues,
  })
  await serveParameters({
    ...Object.fromEntries(stages.map((stage) => [`${stage}-Depot/Outbox`, outbox(stage)])),
    'Blue-Shop/Consumer': { ...shop },
    'Blue-Audit/Consumer': { ...blue },
    'Green-Audit/Consumer': { ...green },
  })
  const id = await world.write({ key: '1', group: 'g' })
  await world.run()
  const dead = async () => (await listDeadLetters(world.system)).items.map(({ handler }) => handler).sort()
  return { ...world, id, dead, region: await engine.client.config.region() }
}

it.each(['', ' '])('an empty name of the system (%j) selects nothing, and the error says so', async (empty) => {
  const { dead } = await openAccount({ stages: ['Blue'] })
  const discard = 'discard --all --reason test --yes'
  const refusal = (setting: string) => ({
    code: EXIT.refused,
    err: `error: ${setting} is empty. Set it to one of: Blue-Depot/Outbox.\n`,
  })
  expect(await type(discard, { DYNAMODB_OUTBOX_SYSTEM: empty })).toMatchObject(refusal('DYNAMODB_OUTBOX_SYSTEM'))
  expect(await runCommand([...discard.split(' '), '--system', empty])).toMatchObject(refusal('--system'))
  expect(await dead()).toHaveLength(3)

  expect(await type(`dead-letters ${BLUE}`, { DYNAMODB_OUTBOX_SYSTEM: empty })).toMatchObject({ code: EXIT.incomplete })
  expect(await type(discard, { DYNAMODB_OUTBOX_SYSTEM: 'Blue-Depot/Outbox' })).toMatchObject({ code: EXIT.ok })
  expect(await dead()).toEqual([])
})

it('rejects --with-consumer if no consumer is left out without it', async () => {
  const { dead } = await openAccount({ stages: ['Blue'] })
  expect(await type(`discard --all --reason test --yes ${BLUE} ${WITH_BLUE}`)).toMatchObject({
    code: EXIT.refused,
    err: expect.stringContaining('Remove --with-consumer'),
  })
  expect(await dead()).toHaveLength(3)
})

it('`redrive --as` exits with 0 if it leaves its own dead letter, although another stage has a consumer of that name', async () => {
  const handlers = ['pay', 'charge'].map((name) => on('order.placed', name, () => Promise.reject(permanentError('no'))))
  const world = await startSystemWithCli(engine.client, { shop: { handlers }, green: { handlers: [fail] } })
  const [shop, green] = world.system.consumers.map((one) => ({ kind: 'consumer', ...one, handler: 'function' }))
  const outbox = { kind: 'outbox', relay: 'relay', sweeper: 'sweeper' }
  await serveParameters({
    'Blue-Depot/Outbox': { ...outbox, outboxTable: world.system.outboxTable, queues: [shop?.queueUrl] },
    'Green-Depot/Outbox': { ...outbox, outboxTable: 'green-outbox', queues: [] },
    'Blue-Shop/Consumer': { ...shop },
    'Green-Shop/Consumer': { ...green, name: 'shop' },
  })
  await world.write({ key: '1' })
  await world.run()
  const discard = (handler: string) => type(`discard --handler ${handler} --reason test --yes ${BLUE}`)
  const redrive = () => type(`redrive --handler shop/charge --as shop/pay --yes ${BLUE}`)

  await discard('shop/pay')
  expect(await redrive()).toMatchObject({ code: EXIT.ok, out: expect.stringContaining('1 left under the former name') })
  await discard('shop/charge')
  expect(await redrive()).toMatchObject({ code: EXIT.incomplete })
})

describe('two stages in one AWS account', () => {
  it("a malformed `queues` in the other stage's parameter neither stops a command nor widens it", async () => {
    const { dead } = await openAccount({ greenQueues: {} })
    expect((await type(`dead-letters ${BLUE}`)).out).toContain('shop/run')
    expect((await type('discard --all --reason test --yes')).err).toContain('There are several outboxes')
    await type(`discard --all --reason test --yes ${BLUE}`)
    expect(await dead()).toEqual(['blue/run', 'green/run'])
  })

  it('`discard` skips consumers that may belong to the other stage', async () => {
    const { dead, region } = await openAccount()
    const discard = `discard --all --reason test ${BLUE}`
    for (const yes of ['', ' --yes']) {
      const { code, out } = await type(discard + yes)
      expect(code).toBe(EXIT.ok)
      expect(out).toContain(
        `System: Blue-Depot/Outbox. Region: ${region}.\n${yes ? '' : '  shop/run: 1 dead\n'}! Consumer blue is left`,
      )
      expect(out).toContain(`\n  ${WITH_BLUE}\n`)
      expect(out).toContain(`\n  ${WITH_GREEN}\n`)
    }
    expect(await dead()).toEqual(['blue/run', 'green/run'])

    const { out, err } = await type(`${discard} ${WITH_BLUE} --yes --json`)
    expect(err).toBe(`Working on Blue-Depot/Outbox in ${region} …\n`)
    expect(JSON.parse(out)).toMatchObject({
      done: 1,
      unchecked: [expect.stringContaining(WITH_GREEN)],
      target: {
        system: 'Blue-Depot/Outbox',
        region,
        counts: { 'blue/run': { dead: 1 } },
        leftAlone: [{ name: 'green', flag: WITH_GREEN }],
      },
    })
    expect(await dead()).toEqual(['green/run'])
  })

  it("`forget` reports an incomplete erasure unless --with-consumer names the stage's consumers", async () => {
    const world = await openAccount()
    const forget = `forget ${world.id} --undelivered --yes ${BLUE}`
    expect((await type(forget)).code).toBe(EXIT.incomplete)
    const { code, out } = await type(`${forget} ${WITH_BLUE}`)
    expect(code).toEqual(EXIT.ok)
    expect(out).toEqual(expect.stringContaining(WITH_GREEN))
    expect(await world.dead()).toEqual(['green/run'])
  })

  it('`verify --repair` exits with 1 after skipping a consumer that may belong to the other stage', async () => {
    await openAccount()
    const { code, out } = await type(`verify --repair ${BLUE} ${WITH_BLUE} --json`)
    expect(code).toEqual(EXIT.incomplete)
    expect(JSON.parse(out)).toMatchObject({
      ok: false,
      unaccounted: 0,
      unchecked: [expect.stringContaining(WITH_GREEN)],
    })
    expect((await type(`verify ${BLUE}`)).code).toBe(EXIT.ok)
  })

  it('`verify` keeps --system in the repair command that it suggests', async () => {
    const { write, relayPending, queue } = await openAccount()
    await write({ key: 'lost' })
    await relayPending()
    queue.purge()
    const { out } = await type(`verify --after-seconds 0 ${BLUE}`)
    expect(out.replace(/\s+/g, ' ')).toContain(`verify --after-seconds 0 --repair ${BLUE}`)
  })

  it('commands refuse to change a consumer that may belong to the other stage', async () => {
    const world = await openAccount()
    const green = world.system.consumers[2] ?? expect.fail()
    await pause(world.system, { name: 'green', by: 'ann' })
    const before = await world.scan(green.ledgerTable)
    for (const [line, code] of [
      ['redrive --handler green/run', EXIT.incomplete],
      ['discard --handler green --reason test', EXIT.incomplete],
      ['replay --source shop --group g --handler green/run', EXIT.refused],
      ['pause green/run', EXIT.refused],
      ['resume green', EXIT.incomplete],
      [`forget ${world.id} --undelivered`, EXIT.incomplete],
    ] as const) {
      const ran = await type(`${line} --yes ${BLUE}`)
      expect(ran.code, line).toEqual(code)
      expect((ran.out + ran.err).includes(WITH_GREEN), line).toEqual(true)
    }
    expect(await world.scan(green.ledgerTable)).toEqual(before)
    const { queue, deadLetters } = (await readStatus(world.system)).consumers[2] ?? expect.fail()
    expect(queue.visible).toEqual(0)
    expect(deadLetters.visible).toEqual(1)
    expect(await type(`resume green --yes ${BLUE} ${WITH_GREEN}`)).toMatchObject({ code: EXIT.ok })
    expect((await type(`pause green --yes ${BLUE} ${WITH_GREEN}`)).out).toContain(`green --yes ${BLUE} ${WITH_GREEN}`)
  })

  it('--with-consumer selects a consumer by the name of its CloudFormation stack', async () => {
    const { dead } = await openAccount()
    const wrong = await type(`discard --all --reason test --yes ${BLUE} --with-consumer Blue`)
    expect(wrong).toMatchObject({ code: EXIT.refused, err: expect.stringContaining('one of: Blue-Audit/Consumer, Gr') })
    await type(`discard --all --reason test --yes ${BLUE} --with-consumer Blue-Audit`)
    expect(await dead()).toEqual(['green/run'])
  })

  it('read-only commands show the consumers of both stages', async () => {
    await openAccount()
    expect((await type(`dead-letters ${BLUE}`)).out).toContain('3 dead letters')
    expect(JSON.parse((await type(`status --json ${BLUE}`)).out).consumers).toHaveLength(3)
  })
})

it('`discard --all` covers every consumer in an account that has only one outbox', async () => {
  const { dead } = await openAccount({ stages: ['Blue'] })
  const { code, out } = await type('discard --all --reason test --yes')
  expect(code).toEqual(EXIT.ok)
  expect(await dead()).toEqual([])
  expect(out).toMatch(/^3 dead letters discarded/)
})

describe('environment variables such as OUTBOX_TABLE', () => {
  it('are overridden by --system', async () => {
    const world = await openAccount()
    const { ledgerTable, queueUrl, deadLetterQueueUrl } = world.system.consumers[2] ?? expect.fail()
    for (const env of [
      { OUTBOX_TABLE: 'green-outbox' },
      { DYNAMODB_OUTBOX_SYSTEM: 'Green-Depot' },
      { DYNAMODB_OUTBOX_CONSUMERS: `green=${ledgerTable},${queueUrl},${deadLetterQueueUrl}` },
      { OUTBOX_TABLE: 'x', LEDGER_TABLE: ledgerTable, QUEUE_URL: queueUrl, DEAD_LETTER_QUEUE_URL: deadLetterQueueUrl },
    ]) {
      const { outcomes } = JSON.parse((await type(`redrive --all --json ${BLUE}`, env)).out)
      expect(outcomes).toMatchObject([{ handler: 'shop/run' }])
    }
    expect((await type(`dead-letters ${BLUE}`, { OUTBOX_TABLE: 'green-outbox' })).out).toContain('3 dead letters')
  })

  it("are left out of the web console's suggested commands if --system is given", async () => {
    const { system, region } = await openAccount()
    const flagsShown = async (flags: readonly string[]): Promise<string> => {
      const stop = new AbortController()
      const printed = Promise.withResolvers<string>()
      const env = { OUTBOX_TABLE: system.outboxTable }
      const io = { out: printed.resolve, err: () => {}, env, isTerminal: false, columns: 80, signal: stop.signal }
      const ended = runCli(['console', '--port', '0', '--json', ...flags], io, '0')
      const { origin, hash } = new URL(JSON.parse(await printed.promise).url)
      const answer = await fetch(`${origin}/api/about`, { headers: { authorization: `Bearer ${hash.slice(1)}` } })
      const { options } = (await answer.json()) as ConsoleInfo
      stop.abort()
      await ended
      return options.trim()
    }
    expect(await flagsShown(`${BLUE} ${WITH_BLUE}`.split(' '))).toBe(`${BLUE} --region ${region} ${WITH_BLUE}`)
    expect(await flagsShown([])).toBe(`--region ${region} --outbox-table ${system.outboxTable}`)
  })

  it("are mentioned in the CLI's output when they select the outbox", async () => {
    const { system } = await openAccount()
    const { out, err } = await type('redrive --all --json', { OUTBOX_TABLE: system.outboxTable })
    expect(err).toMatch(/^OUTBOX_TABLE is set, so only table .* add --system/)
    expect(JSON.parse(out).target.system).toBe(`table ${system.outboxTable} (from OUTBOX_TABLE)`)
  })
})

it('`pause` and `resume` print which outbox and Region are affected', async () => {
  const { region } = await openAccount({ stages: ['Blue'] })
  for (const line of ['pause shop', 'pause shop --yes', 'resume shop', 'resume shop --yes'])
    expect((await type(line)).out).toMatch(
      new RegExp(`^System: Blue-Depot/Outbox. Region: ${region}.\n  shop/run: 1 dead\n\\S`),
    )
})
