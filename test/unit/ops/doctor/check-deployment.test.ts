import { describe, expect, it } from 'vitest'
import type { DeclaredHandlers } from '../../../../src/deployment/declared-types.ts'
import { checkDeployment as check } from '../../../../src/ops/doctor/check-deployment.ts'
import type {
  ConsumerFacts,
  Deployment,
  MappingFacts,
  QueueFacts,
  TableFacts,
} from '../../../../src/ops/doctor/deployment.ts'
import { streamFilters } from '../../../../src/table/stream-filters.ts'
import {
  alarm,
  arnOf,
  fn,
  INDEX,
  mapping,
  NOW,
  OPEN,
  queue,
  redrive,
  relayFilter,
  STREAM,
  shop,
  sound,
  table,
  urlOf,
} from '../../../support/sound-deployment.ts'

/**
 * Runs the deployment check. Also asserts that any suggested shell command has no placeholders and ends its message, so
 * that users can paste it.
 */
function checkDeployment(deployment: Deployment) {
  const findings = check(deployment)
  for (const { command, shell } of findings) {
    expect(/\b(aws|dynamodb-outbox) .*/.exec(command)?.[0]).toBe(shell)
    expect(shell ?? '').not.toMatch(/[<…;]|, /)
  }
  return findings
}

const withTable = (more: Partial<TableFacts>): Partial<Deployment> => ({
  outboxTable: { ...table('orders'), ...sound.outboxTable, ...more },
})
const withMapping = (more: Partial<MappingFacts>): Partial<Deployment> => ({ relayMappings: [mapping(more)] })
const withShop = (more: Partial<ConsumerFacts>): Partial<Deployment> => ({ consumers: [{ ...shop, ...more }] })
const withIndexes = (...indexes: TableFacts['indexes']) => withShop({ ledger: table('ledger', { indexes }) })
const withQueue = (more: Partial<QueueFacts>) => withShop({ queue: queue('shop.fifo', { redrive, ...more }) })
const withDead = (more: Partial<QueueFacts>) => withShop({ deadLetterQueue: queue('shop-dead.fifo', more) })
const withHandler = (environment: Record<string, string>) => withShop({ handler: fn('shop-handlers', environment) })

describe('the `doctor` command', () => {
  it('reports nothing for a deployment that matches the CDK constructs', () => {
    expect(checkDeployment(sound)).toEqual([])
  })

  it('does not say that the sweeper has never run if the table that records its runs is missing', () => {
    const findings = checkDeployment({ ...sound, outboxTable: undefined, sweptAt: undefined })
    expect(findings).toMatchObject([{ resource: 'outbox table orders', wrong: 'does not exist' }])
  })

  it('says to read the log of a sweeper that does not run', () => {
    expect(checkDeployment({ ...sound, sweptAt: undefined })).toMatchObject([
      { command: expect.stringContaining('read its log') },
    ])
  })

  it('says that a table with replicas cannot turn off a stream without new images', () => {
    const [finding] = checkDeployment({ ...sound, ...withTable({ streamView: 'KEYS_ONLY', hasReplicas: true }) })
    expect(finding?.command).toMatch(/^a table with replicas cannot turn off/)
  })

  it.each(['nodejs24.x', 'nodejs26.x'])('does not advise Node.js 26 for %s once that is deprecated too', (runtime) => {
    const at = (now: number, runtime: string) => {
      const relay = { ...fn('relay', { OUTBOX_TABLE: 'orders' }), runtime }
      const findings = checkDeployment({ ...sound, relay, now, sweptAt: now })
      return findings.filter(({ resource }) => resource === 'relay (relay)')
    }
    const [april, may] = [Date.UTC(2029, 3, 1), Date.UTC(2029, 4, 1)]
    expect(at(april, 'nodejs24.x')).toMatchObject([{ shell: expect.stringMatching(/--runtime nodejs26\.x$/) }])

    const [finding] = at(may, runtime)
    expect(finding?.command).toContain('a Node.js runtime that AWS still patches')
    expect(`${finding?.property} ${finding?.command} ${finding?.shell}`).not.toContain('26')
    expect(at(may, 'nodejs28.x')).toEqual([])
  })

  it.each([
    ['nodejs18.x', ['error']],
    ['nodejs22.x', ['error']],
    ['nodejs24.x', ['error']],
    ['nodejs26.x', []],
    ['nodejs28.x', []],
    ['provided.al2023', []],
    ['', []],
  ])("judges a consumer on the runtime '%s' by whether the package runs there", (runtime, severities) => {
    const findings = checkDeployment({ ...sound, ...withShop({ handler: { ...fn('h'), runtime } }) })
    expect(findings.map(({ severity }) => severity)).toEqual(severities)
  })

  const findingOf = (drift: Partial<Deployment>) => {
    const [finding, ...others] = checkDeployment({ ...sound, ...drift })
    expect(others).toEqual([])
    for (const text of [finding?.effect, finding?.property, finding?.command]) expect(text).toMatch(/\w/)
    return { text: `${finding?.resource} ${finding?.wrong}`, fix: finding?.fix }
  }

  it.each<[string, Partial<Deployment>, RegExp]>([
    ['a missing table', { outboxTable: undefined, relayMappings: [] }, /outbox table orders does not exist/],
    ['an outbox table with the wrong key schema', withTable({ keys: ['id:S'] }), /keys id:S instead of pk:S, sk:S/],
    ['TTL on the wrong attribute', withTable({ timeToLive: 'ttl' }), /time to live on `ttl`/],
    [
      'an outbox table without a stream',
      { ...withTable({ streamArn: undefined }), relayMappings: [] },
      /has no stream/,
    ],
    ['a KEYS_ONLY stream', withTable({ streamView: 'KEYS_ONLY' }), /without new images/],
    ['an outbox table without its GSI', withTable({ indexes: [] }), /no index `pending`/],
    [
      'an outbox GSI with the wrong keys',
      withTable({ indexes: [{ ...INDEX, keys: ['shard:S'] }] }),
      /a wrong index `pending`/,
    ],
    ['strongly consistent replicas', withTable({ stronglyConsistentReplicas: true }), /strong consistency/],
    ['a relay without an event source mapping', { relayMappings: [] }, /mapping of the relay does not exist/],
    [
      'an event source mapping that reads an old stream',
      withMapping({ sourceArn: `${STREAM}-old` }),
      /reads an old stream/,
    ],
    ['the stream starting position LATEST', withMapping({ startingPosition: 'LATEST' }), /starts at LATEST/],
    ['a missing relay', { relay: undefined }, /relay \(relay\) does not exist/],
    ['an old runtime', { relay: { ...fn('relay'), runtime: 'nodejs20.x' } }, /nodejs20.x, but .* needs Node.js 26/],
    [
      'a sweeper that is configured for a different outbox table',
      { sweeper: fn('sweeper', { OUTBOX_TABLE: 'other' }) },
      /a different OUTBOX_TABLE/,
    ],
    ['a stopped sweeper', { sweptAt: NOW - 600_000 }, /last ran 10 minutes ago/],
    ['a sweeper that never ran', { sweptAt: undefined }, /has never run/],
    [
      'a consumer function that runs several invocations in one process',
      withShop({ handler: { ...fn('h'), sharesProcess: true } }),
      /several invocations in one process/,
    ],
    ['a missing queue', withShop({ queue: undefined, mappings: [] }), /queue shop.fifo does not exist/],
    ['a missing dead-letter queue', withShop({ deadLetterQueue: undefined }), /queue shop-dead.fifo does not exist/],
    [
      'a FIFO queue with a standard dead-letter queue',
      withDead({ fifo: false }),
      /is a standard queue, .* shop is a FIFO queue/,
    ],
    [
      'ledger rows that expire sooner than SQS messages',
      withHandler({ LEDGER_KEEP_DAYS: '7' }),
      /for 7 days, but a message can live for 28 days/,
    ],
    [
      'a consumer without an event source mapping',
      withShop({ mappings: [] }),
      /mapping of consumer shop does not exist/,
    ],
    ['a missing ledger', withShop({ ledger: undefined }), /ledger table ledger does not exist/],
    ['a ledger without its index', withIndexes(), /has no index `open`: it needs the keys openShard:S, openKey:S/],
    [
      'a ledger GSI that projects too few attributes',
      withIndexes({ ...OPEN, includes: ['status'] }),
      /has a wrong index `open`/,
    ],
    [
      'a ledger GSI that is still being created',
      withIndexes({ ...OPEN, status: 'CREATING' }),
      /still building its index/,
    ],
    [
      "denied access to a function's environment variables",
      { relay: { ...fn('relay'), environmentError: 'AccessDenied' } },
      /could not be checked/,
    ],
    [
      'a queue with too short a retention period',
      withQueue({ retentionSeconds: 345_600 }),
      /4 days, less than its function assumes/,
    ],
    ['a missing alarm', { alarms: sound.alarms.toSpliced(3, 1) }, /MessagesVisible of shop-dead.fifo does not exist/],
  ])('reports %s, and offers no automatic fix', (_, drift, wrong) => {
    expect(findingOf(drift)).toEqual({ text: expect.stringMatching(wrong), fix: undefined })
  })

  it("neither reports the relay's encrypted filters as missing, nor offers to overwrite them", () => {
    const findings = checkDeployment({ ...sound, ...withMapping({ filters: [], encryptsFilters: true }) })
    expect(findings).toMatchObject([{ note: true, wrong: 'could not be checked (encrypted with a KMS key)' }])
    expect(findings[0]?.fix).toBeUndefined()
  })

  const RETRIES = { MaximumRetryAttempts: 10 }
  const AGE = { MaximumRecordAgeInSeconds: 82_800 }
  const RESPONSES = { FunctionResponseTypes: ['ReportBatchItemFailures'] }
  const FILTER = { FilterCriteria: { Filters: [{ Pattern: expect.stringContaining('p#') }] } }
  const OTHER_REGION = JSON.stringify(relayFilter('us-east-1'))

  it.each<[string, Partial<MappingFacts>, RegExp, object]>([
    ['been disabled', { state: 'Disabled' }, /is disabled/, { Enabled: true }],
    ['no ReportBatchItemFailures', { reportsFailures: false }, /partial batch failures/, RESPONSES],
    ['unlimited retries', { retries: -1 }, /without a limit/, RETRIES],
    ['too many retries', { retries: 200 }, /retries a failing batch up to 200 times$/, RETRIES],
    ['no maximum record age', { maxAgeSeconds: -1 }, /age limit/, AGE],
    ['no BisectBatchOnFunctionError', { bisects: false }, /does not split/, { BisectBatchOnFunctionError: true }],
    ['no filter', { filters: [] }, /no filter/, FILTER],
    ['the wrong filter', { filters: ['{"eventName":["INSERT","MODIFY"]}'] }, /a wrong filter/, FILTER],
    ['a filter that is not JSON', { filters: ['no'] }, /a wrong filter/, FILTER],
    ['a filter for another Region', { filters: [OTHER_REGION] }, /a wrong filter/, FILTER],
  ])("offers a fix for the relay's event source mapping if it has %s", (_, facts, wrong, change) => {
    const fix = { kind: 'mapping', id: 'uuid-1', change }
    expect(findingOf(withMapping(facts))).toEqual({ text: expect.stringMatching(wrong), fix })
  })

  it.each([
    ['--bisect-batch-on-function-error', { bisects: false }],
    ['--enabled', { state: 'Disabled' }],
  ])('suggests an AWS CLI command that passes the boolean flag %s without a value', (flag, facts) => {
    expect(checkDeployment({ ...sound, ...withMapping(facts) }).map(({ shell }) => shell?.split(' ').at(-1))).toEqual([
      flag,
    ])
  })

  const THROUGHPUT = { DeduplicationScope: 'messageGroup', FifoThroughputLimit: 'perMessageGroupId' }
  const REDRIVE = {
    RedrivePolicy: JSON.stringify({ deadLetterTargetArn: redrive.targetArn, maxReceiveCount: 1000 }),
  }

  it.each<[string, Partial<QueueFacts>, RegExp, object]>([
    ['high-throughput FIFO mode turned off', { throughputLimit: 'perQueue' }, /high throughput/, THROUGHPUT],
    ['a short visibility timeout', { visibilitySeconds: 20 }, /timeout of 20 s/, { VisibilityTimeout: '1800' }],
    ['a low maxReceiveCount', { redrive: { ...redrive, maxReceiveCount: 3 } }, /after only 3 receives/, REDRIVE],
    [
      'the wrong dead-letter queue',
      { redrive: { ...redrive, targetArn: 'x' } },
      /to another dead-letter queue/,
      REDRIVE,
    ],
    ['no redrive policy', { redrive: undefined }, /no redrive policy/, REDRIVE],
  ])("offers a fix for a consumer's queue that has %s", (_, facts, wrong, attributes) => {
    const fix = { kind: 'queue', url: urlOf('shop.fifo'), attributes }
    expect(findingOf(withQueue(facts))).toEqual({ text: expect.stringMatching(wrong), fix })
  })

  it('offers a fix for short DLQ retention, but not for a missing TTL', () => {
    const days14 = { kind: 'queue', url: urlOf('shop-dead.fifo'), attributes: { MessageRetentionPeriod: '1209600' } }
    const short = findingOf(withDead({ retentionSeconds: 345_600 }))
    expect(short).toEqual({ text: expect.stringMatching(/for 4 days, less than the 14 days/), fix: days14 })
    const kept = findingOf(withTable({ timeToLive: undefined }))
    expect(kept).toEqual({ text: expect.stringMatching(/has no time to live/), fix: undefined })
  })

  it('leaves a disabled mapping of the relay to the operator if another Region may have taken over', () => {
    const global = withTable({ hasReplicas: true })
    const findings = checkDeployment({ ...sound, ...global, ...withMapping({ state: 'Disabled' }) })
    const disabled = findings.find(({ wrong }) => wrong === 'is disabled')
    expect(disabled?.command).toMatch(/^a failover .* out of order.*: aws lambda .* --enabled$/)
    expect(disabled).not.toHaveProperty('fix')
  })

  const ledgerWith = (more: Partial<TableFacts>) =>
    withShop({ ledger: { ...table('ledger'), ...shop.ledger, ...more } })

  it.each<[string, Partial<Deployment>, 'effect' | 'property' | 'command', RegExp]>([
    ['a deleted outbox table', { outboxTable: undefined }, 'command', /restore\.md$/],
    ['a deleted ledger', withShop({ ledger: undefined }), 'command', /restore\.md$/],
    ['a deleted queue', withShop({ queue: undefined }), 'command', /recreate it with the same name/],
    ['a missing index', withTable({ indexes: [] }), 'property', /add OUTBOX_TABLE\.index$/],
    ['an unfinished index', withTable({ indexes: [{ ...INDEX, status: 'CREATING' }] }), 'property', /^nothing/],
    ['a ledger with other keys', ledgerWith({ keys: ['id'] }), 'property', /`ledgerTable`.* stay behind/],
    ['a ledger without TTL', ledgerWith({ timeToLive: undefined }), 'effect', /items of your app.* has passed\.$/],
    ['a ledger with another TTL', ledgerWith({ timeToLive: 'ttl' }), 'effect', /no longer expires any by `ttl`/],
  ])('says how to keep your data when you fix %s', (_, drift, field, advice) => {
    expect(checkDeployment({ ...sound, ...drift })[0]?.[field]).toMatch(advice)
  })

  it('accepts settings that exceed the requirements', () => {
    const filter = relayFilter('us-east-1') as { dynamodb: { NewImage: { region: { S: string[] } } } }
    filter.dynamodb.NewImage.region.S.push('eu-west-1')
    const generous = {
      ...withTable({ streamView: 'NEW_AND_OLD_IMAGES', indexes: [{ ...INDEX, includes: ['*'] }] }),
      ...withMapping({ filters: [JSON.stringify(filter)], retries: 50 }),
      ...withQueue({ visibilitySeconds: 3600, redrive: { ...redrive, maxReceiveCount: 500 } }),
    }
    expect(checkDeployment({ ...sound, ...generous })).toEqual([])
  })

  it.each([
    [300, 30, 1000, undefined],
    [300, 50, 1000, undefined],
    [360, 60, 1000, undefined],
    [1800, 30, 100, undefined],
    [299, 30, 1000, '1800'],
    [300, 51, 1000, '1800'],
    [300, 30, 100, '1800'],
    [1799, 30, 999, '1800'],
    [1800, 900, 1000, '5400'],
  ])(
    'for a visibility timeout of %d s, a function timeout of %d s and %d receives, offers the fix %s',
    (visibilitySeconds, timeoutSeconds, maxReceiveCount, VisibilityTimeout) => {
      const handler = sound.consumers[0]?.handler
      const shop = withShop({
        handler: handler && { ...handler, timeoutSeconds },
        queue: queue('shop.fifo', { visibilitySeconds, redrive: { ...redrive, maxReceiveCount } }),
      })
      const expected = VisibilityTimeout === undefined ? [] : [{ fix: { attributes: { VisibilityTimeout } } }]
      expect(checkDeployment({ ...sound, ...shop })).toMatchObject(expected)
    },
  )

  it('names maxReceiveCount if only that makes a visibility timeout too short', () => {
    const facts = withQueue({ visibilitySeconds: 900, redrive: { ...redrive, maxReceiveCount: 100 } })
    expect(findingOf(facts).text).toContain('900 s, which needs a maxReceiveCount of 1000')
  })

  it('names no function timeout if the function is unknown', () => {
    const short = queue('shop.fifo', { redrive, visibilitySeconds: 30 })
    const findings = checkDeployment({ ...sound, ...withShop({ handler: undefined, queue: short }) })
    expect(findings.map(({ wrong }) => wrong)).toContain(
      'has a visibility timeout of 30 s, which is less than the recommended 1800 s',
    )
  })

  it('puts errors before warnings', () => {
    const findings = checkDeployment({
      ...sound,
      ...withTable({ timeToLive: undefined }),
      ...withMapping({ state: 'Disabled' }),
      alarms: [],
    })
    const severities = findings.map(({ severity }) => severity)
    expect(severities).toEqual([...severities].sort())
    expect(severities[0]).toBe('error')
  })
})

describe('for customized deployments, `doctor`', () => {
  const OUTBOX_CONSUMER = JSON.stringify({ LEDGER_TABLE: 'ledger' })
  const [NET, TRUSTS] = [{ OUTBOX_CONSUMER }, { OUTBOX_CONSUMER, OUTBOX_BATCH_ITEM_FAILURES: 'true' }]
  const mapped = (more: Partial<MappingFacts>) => ({ ...mapping(), ...shop.mappings[0], ...more })
  const own = (environment: Record<string, string>, ...mappings: Partial<MappingFacts>[]) =>
    withShop({ ownFunction: true, handler: fn('shop-handlers', environment), mappings: mappings.map(mapped) })
  const verified = (passDays: number | undefined, more: Partial<Deployment>) => ({ verifier: { passDays }, ...more })
  const load = (rows: number, readCapacity?: number) => ({ load: { rows, bytes: rows * 750, readCapacity } })
  const THREE = { handlers: ['c/a', 'c/b', 'c/c'] }
  const SPREAD = { ...THREE, takes: { 'c/a': ['x'], 'c/b': ['y'], 'c/c': ['z'] } }

  it.each<[number, readonly DeclaredHandlers[], number | undefined, string | undefined]>([
    [450, [THREE], undefined, undefined],
    [470, [THREE], undefined, 'about 450 events a second, with 3 handlers'],
    [470, [THREE], 1.5, 'about 450 events a second, with 3 handlers'],
    [470, [THREE], 0.9, undefined],
    [470, [{}, {}, {}], undefined, 'with 3 handlers'],
    [470, [SPREAD], undefined, undefined],
    [470, [SPREAD, SPREAD, {}], undefined, 'with 3 handlers'],
    [800, [SPREAD], undefined, 'about 750 events a second, with 1 handler '],
  ])('compares %i events a second with what the verifier can check for %j', (rate, declared, passDays, advice) => {
    const consumer = { name: 'c', ledgerTable: 'ledger', queueUrl: '', deadLetterQueueUrl: '' }
    const names = { ...sound.names, consumers: declared.map((one) => ({ ...consumer, ...one })) }
    const findings = checkDeployment({ ...sound, names, ...verified(passDays, withTable(load(rate * 21 * 86_400))) })
    expect(findings).toMatchObject(
      advice === undefined ? [] : [{ advice: true, wrong: expect.stringContaining(advice) }],
    )
    expect(JSON.stringify(findings)).not.toMatch(/keepRelayed|fewer days/)
  })

  const standard = withShop({
    queue: queue('shop.fifo', { redrive, fifo: false }),
    deadLetterQueue: queue('shop-dead.fifo', { fifo: false }),
  })

  it.each<[string, Partial<Deployment>]>([
    ['a self-deployed consumer with both OUTBOX_CONSUMER and OUTBOX_BATCH_ITEM_FAILURES set', own(TRUSTS, {})],
    ['a disabled event source mapping next to a correct one', own(TRUSTS, {}, { state: 'Disabled' })],
    ['an unrelated environment variable named OUTBOX_CONSUMER', withHandler({ OUTBOX_CONSUMER: 'shop' })],
    [
      "a handler's timeoutSeconds below the Lambda timeout",
      withShop({ timeLimit: { handler: 'shop/pay', seconds: 29 } }),
    ],
    ['a large outbox table if no scheduled `verify` is deployed', withTable(load(3e8, 5))],
    ['a large outbox table that the scheduled `verify` scans within a day', verified(0.9, withTable(load(3e8)))],
    [
      'an outbox table just below the size limit of the scheduled `verify`',
      verified(undefined, withTable(load(200 * 21 * 86_400))),
    ],
    ['an outbox table with enough read capacity for the scheduled `verify`', verified(0.1, withTable(load(1e6, 10)))],
    [
      'a standard queue that has an alarm on NumberOfMessagesDeleted',
      { ...standard, alarms: [...sound.alarms, alarm('NumberOfMessagesDeleted', 'shop.fifo')] },
    ],
  ])('accepts %s', (_, drift) => expect(checkDeployment({ ...sound, ...drift })).toEqual([]))

  it.each<[string, 'error' | 'advice', RegExp, Partial<Deployment>]>([
    [
      'reports that events are lost if a CDK-deployed consumer lacks ReportBatchItemFailures',
      'error',
      /batch failures: Events are lost/,
      withShop({ mappings: [mapped({ reportsFailures: false })] }),
    ],
    [
      'reports that events are lost if OUTBOX_BATCH_ITEM_FAILURES is set without ReportBatchItemFailures',
      'error',
      /batch failures: Events are lost: /,
      own(TRUSTS, { reportsFailures: false }),
    ],
    [
      'reports that events may be lost if an unidentified consumer function lacks ReportBatchItemFailures',
      'error',
      /batch failures: Events are lost, unless/,
      withShop({
        ownFunction: true,
        handlerName: undefined,
        handler: undefined,
        mappings: [mapped({ reportsFailures: false })],
      }),
    ],
    // Doctor must not suggest OUTBOX_BATCH_ITEM_FAILURES here. The mapping lacks ReportBatchItemFailures, so setting
    // that variable would lose events.
    [
      'ignores a disabled second event source mapping when it reports missing ReportBatchItemFailures',
      'error',
      /batch failures: No event is lost/,
      own(NET, { reportsFailures: false }, { state: 'Disabled' }),
    ],
    [
      'reports an error, but no lost events, if ReportBatchItemFailures and OUTBOX_BATCH_ITEM_FAILURES are both missing',
      'error',
      /batch failures: No event is lost/,
      own(NET, { reportsFailures: false }),
    ],
    [
      'gives advice if a self-deployed consumer lacks OUTBOX_BATCH_ITEM_FAILURES',
      'advice',
      /lacks OUTBOX_BATCH_ITEM_FAILURES=true/,
      own(NET, {}),
    ],
    [
      'gives advice if a self-deployed consumer has an invalid OUTBOX_CONSUMER variable',
      'advice',
      /has no valid OUTBOX_CONSUMER/,
      own({ OUTBOX_CONSUMER: 'shop' }, {}),
    ],
    [
      'reports an error if a self-deployed consumer has no event source mapping',
      'error',
      /mapping of consumer shop does not exist/,
      own(TRUSTS),
    ],
    [
      "reports an error if a self-deployed consumer's event source mapping has a filter",
      'error',
      /has a filter/,
      own(TRUSTS, { filters: ['{}'] }),
    ],
    [
      "gives advice if a CDK-deployed consumer's event source mapping has a filter",
      'advice',
      /has a filter/,
      withShop({ mappings: [mapped({ filters: ['{}'] })] }),
    ],
    [
      "gives advice if a second function reads a consumer's queue",
      'advice',
      /a second function read the queue \(old\)/,
      own(TRUSTS, {}, { functionName: 'old' }),
    ],
    [
      "gives advice if a handler's timeoutSeconds is as long as the Lambda timeout",
      'advice',
      /shop\/pay has timeoutSeconds: 30/,
      withShop({ timeLimit: { handler: 'shop/pay', seconds: 30 } }),
    ],
    [
      'advises using ctx.signal if a consumer runs on Lambda Managed Instances',
      'advice',
      /Managed Instances: .*ctx.signal/,
      withShop({ handler: { ...fn('h'), onManagedInstances: true } }),
    ],
    ['gives advice if a standard queue lacks the MessagesStuck alarm', 'advice', /MessagesStuck/, standard],
    [
      'gives advice if the QueueFilling alarm is missing',
      'advice',
      /QueueFilling/,
      { alarms: sound.alarms.slice(0, -1) },
    ],
    [
      'gives advice if the outbox table has little read capacity for the scheduled `verify`',
      'advice',
      /orders has 5 read units a second, .* up to 2 /,
      verified(0.5, withTable(load(1e6, 5))),
    ],
    [
      'gives advice if a ledger has little read capacity for the scheduled `verify`',
      'advice',
      /ledger has 5 read units/,
      verified(0.5, withShop({ ledger: table('ledger', { indexes: [OPEN], ...load(1e6, 5) }) })),
    ],
  ])('%s', (_, kind, text, drift) => {
    const findings = checkDeployment({ ...sound, ...drift })
    const said = findings.map((one) => [
      one.advice ? 'advice' : one.severity,
      `${one.resource} ${one.wrong}: ${one.effect}`,
    ])
    expect(said).toEqual([[kind, expect.stringMatching(text)]])
  })

  it.each<[string, RegExp, Partial<Deployment>]>([
    [
      'lacks ReportBatchItemFailures',
      /^change it in your own tool.* next deployment: aws /,
      own(NET, { reportsFailures: false }),
    ],
    [
      'has a disabled event source mapping',
      /^a move .* enable it where you deploy the function, or: aws /,
      own(TRUSTS, { state: 'Disabled' }),
    ],
    [
      'uses the wrong ledger table',
      /^deploy the function again with your own tool/,
      own({ ...TRUSTS, LEDGER_TABLE: 'other' }, {}),
    ],
    [
      'has no Lambda function',
      /^if it was deleted by hand, recreate it .* Otherwise deploy the function again with your own tool/,
      withShop({ ownFunction: true, handler: undefined }),
    ],
  ])("points to the user's own IaC tool if a self-deployed consumer %s", (_, command, drift) => {
    expect(checkDeployment({ ...sound, ...drift })).toMatchObject([
      { ownFunction: true, command: expect.stringMatching(command) },
    ])
  })

  it('advises setting OUTBOX_BATCH_ITEM_FAILURES together with ReportBatchItemFailures', () => {
    const [finding] = checkDeployment({ ...sound, ...own(NET, {}) })
    expect(finding?.command).toContain('set both ReportBatchItemFailures and OUTBOX_BATCH_ITEM_FAILURES=true')
  })

  it("warns of lost events if a queue's second event source mapping lacks ReportBatchItemFailures", () => {
    const findings = checkDeployment({ ...sound, ...own(NET, {}, { id: 'second', reportsFailures: false }) })
    expect(findings.map(({ effect }) => effect)).toEqual([
      expect.stringMatching(/^Events are lost, unless/),
      expect.stringMatching(/^Each event reaches only one/),
    ])
  })
})

describe('with a global table and internal relay queues, `doctor`', () => {
  const filtersOf = (wakeUps: boolean, globalTable: boolean) =>
    streamFilters({ regions: ['eu-west-1', 'us-east-1'], wakeUps, globalTable }).map((one) => JSON.stringify(one))
  const variables = { OUTBOX_HAND_OVER_QUEUE_URL: urlOf('over.fifo'), OUTBOX_WAKE_UP_QUEUE_URL: urlOf('wake') }
  const stream = mapping({ filters: filtersOf(true, true) })
  const over = mapping({ id: 'over', sourceArn: arnOf('over.fifo'), batchSize: 1 })
  const wake = mapping({ id: 'wake', sourceArn: arnOf('wake'), batchSize: 10 })
  const whole: Deployment = {
    ...sound,
    ...withTable({ hasReplicas: true, streamView: 'NEW_AND_OLD_IMAGES' }),
    relay: fn('relay', variables),
    sweeper: fn('sweeper', variables),
    hintQueues: [queue('over.fifo'), queue('wake', { fifo: false })],
    relayMappings: [over, wake, stream],
    alarms: [...sound.alarms, alarm('ReplacedRows', 'orders')],
  }
  const filtered = (filters: string[]) => ({ relayMappings: [over, wake, { ...stream, filters }] })
  const ALL = { FilterCriteria: { Filters: stream.filters.map((Pattern) => ({ Pattern })) } }

  it('reports nothing for a correct deployment', () => expect(checkDeployment(whole)).toEqual([]))

  it.each([1, 10])(
    'accepts a batch size of %i for the internal FIFO queue if maximum concurrency is set',
    (batchSize) => {
      const relayMappings = [{ ...over, batchSize, maxConcurrency: 2 }, wake, stream]
      expect(checkDeployment({ ...whole, relayMappings })).toEqual([])
    },
  )

  it.each<[string, string, Partial<Deployment>, object?]>([
    [
      'a relay that lacks the URL of the internal timer queue',
      'queue for wake-ups is not set',
      { relay: fn('relay', { ...variables, OUTBOX_WAKE_UP_QUEUE_URL: '' }) },
    ],
    [
      'a sweeper whose internal queue settings differ from those of the relay',
      'is not the same',
      { sweeper: fn('sweeper', { ...variables, OUTBOX_WAKE_UP_QUEUE_URL: '' }) },
    ],
    ['a missing internal timer queue', 'queue for wake-ups does not exist', { hintQueues: [queue('over.fifo')] }],
    [
      'an internal timer queue that is FIFO instead of standard',
      'is of the wrong kind',
      { hintQueues: [queue('over.fifo'), queue('wake')] },
    ],
    [
      'a missing event source mapping for the internal FIFO queue',
      'mapping for hand-overs does not exist',
      { relayMappings: [wake, stream] },
    ],
    [
      'a missing event source mapping for the DynamoDB stream',
      'mapping of the relay does not exist',
      { relayMappings: [over, wake] },
    ],
    [
      'a disabled event source mapping for the internal timer queue',
      '(wake) is disabled',
      { relayMappings: [over, { ...wake, state: 'Disabled' }, stream] },
    ],
    [
      'a batch size above 1 for the internal FIFO queue',
      'batch size above 1',
      { relayMappings: [{ ...over, batchSize: 10 }, wake, stream] },
      { BatchSize: 1 },
    ],
    ['a stream filter that leaves out timers', 'leaves out timers', filtered(filtersOf(false, true)), ALL],
    [
      'a stream filter that leaves out rows overwritten by another Region',
      'no filter for rows that another Region replaces',
      filtered(filtersOf(true, false)),
      ALL,
    ],
    ['a stream without old images', 'a stream without old images', withTable({ hasReplicas: true })],
    ['a missing ReplacedRows alarm', 'alarm on ReplacedRows', { alarms: whole.alarms.slice(0, -1) }],
  ])('reports %s', (_, text, drift, change) => {
    const findings = checkDeployment({ ...whole, ...drift })
    expect(findings.map(({ resource, wrong }) => `${resource} ${wrong}`)).toEqual([expect.stringContaining(text)])
    expect(findings[0]?.fix).toEqual(change && expect.objectContaining({ change }))
  })
})

it('`doctor` asks for an alarm on Unchecked beside one on Unverified', () => {
  const findings = (...metrics: readonly string[]) => {
    const added = metrics.map((metric) => alarm(metric, sound.names.outboxTable ?? ''))
    return checkDeployment({ ...sound, alarms: [...sound.alarms, ...added] })
  }
  expect(findings('Unverified')).toMatchObject([{ advice: true, resource: expect.stringContaining('on Unchecked') }])
  expect([findings(), findings('Unverified', 'Unchecked')]).toEqual([[], []])
})

it('`doctor` reports disabled metrics once, instead of reporting each missing alarm', () => {
  const sweeper = fn('sweeper', { ...sound.sweeper?.environment, POWERTOOLS_METRICS_DISABLED: 'true' })
  const problems = (drift: Partial<Deployment>) => checkDeployment({ ...sound, alarms: [], ...drift })
  expect(problems({ sweeper })).toMatchObject([{ advice: true, wrong: 'has its metrics turned off' }])
  expect(problems({}).filter(({ advice }) => !advice)).toHaveLength(4)
})

describe("a consumer's reserved concurrency", () => {
  const reader = (more: Partial<MappingFacts>) => mapping({ sourceArn: arnOf('shop.fifo'), filters: [], ...more })
  const jobs = (more: Partial<MappingFacts>) => reader({ id: 'uuid-3', sourceArn: arnOf('jobs'), ...more })
  const notesOf = (reserved: number, ...changes: readonly Partial<ConsumerFacts>[]) => {
    const consumers = changes.map((change) => ({ ...shop, ...change }))
    const reservations = consumers.map(({ handlerName = '' }) => ({ name: handlerName, reserved }))
    return checkDeployment({ ...sound, consumers, reservations }).filter(({ wrong }) => /maximum conc/.test(wrong))
  }

  it.each<[string, number, readonly MappingFacts[], RegExp]>([
    ['a missing maximum', 999, [reader({})], /has no maximum concurrency: .*at most 999/],
    ['a maximum of 3, if it is 2', 2, [reader({ maxConcurrency: 3 })], /: give the mapping .* at most 2,/],
    ['a higher maximum', 5, [reader({ maxConcurrency: 6 })], /concurrency of 6: .*at most 5/],
    ['the sum of two', 5, [reader({ maxConcurrency: 3 }), jobs({ maxConcurrency: 3 })], /of 6: .*sum of at most 5/],
    ['any maximum, if it is 1', 1, [reader({ maxConcurrency: 2 })], /: reserve 2, .*concurrency of 2,.*one group/],
  ])('gets a note without a fix if it is below %s', (_, reserved, mappings, text) => {
    const notes = notesOf(reserved, { mappings })
    expect(notes.map(({ wrong, command }) => `${wrong}: ${command}`)).toEqual([expect.stringMatching(text)])
    expect(notes.map(({ note, fix }) => ({ note, fix }))).toEqual([{ note: true, fix: undefined }])
  })

  it.each<[string, number, readonly MappingFacts[]]>([
    ['is 0', 0, [reader({})]],
    ['is 1,000', 1000, [reader({})]],
    ['equals the maximum', 2, [reader({ maxConcurrency: 2 })]],
    ['covers the enabled mappings', 5, [reader({ maxConcurrency: 5 }), jobs({ state: 'Disabled' })]],
    ['covers all but a stream, which has no maximum', 5, [reader({ maxConcurrency: 5 }), jobs({ sourceArn: STREAM })]],
    ["covers all but another function's mapping", 5, [reader({ maxConcurrency: 5 }), jobs({ functionName: 'other' })]],
  ])('gets no such note if it %s', (_, reserved, mappings) => {
    expect(notesOf(reserved, { mappings })).toEqual([])
  })

  it('is shared by the aliases of a function, whether a name or an ARN identifies them', () => {
    const live = reader({ functionName: 'mail:live', maxConcurrency: 3 })
    const notes = notesOf(
      5,
      { handlerName: 'arn:aws:lambda:eu-west-1:1:function:mail:live', mappings: [live] },
      {
        handlerName: 'mail:beta',
        ownFunction: true,
        mappings: [jobs({ functionName: 'mail:beta', maxConcurrency: 3 })],
      },
    )
    expect(notes.map(({ ownFunction }) => ownFunction)).toEqual([undefined, true])
  })

  it("does not count the mapping of another consumer's function", () => {
    const other = { name: 'second', handlerName: 'other', mappings: [jobs({ maxConcurrency: 5 })] }
    expect(notesOf(5, { mappings: [reader({ maxConcurrency: 5 })] }, other)).toEqual([])
  })

  it('counts a mapping once if two consumers list it', () => {
    const mappings = [reader({ maxConcurrency: 5 })]
    expect(notesOf(5, { mappings }, { name: 'second', mappings })).toEqual([])
  })
})
