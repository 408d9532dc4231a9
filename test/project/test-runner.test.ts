import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { SETTINGS } from '../support/tooling/settings.ts'

const ROOT = join(import.meta.dirname, '../..')
const VITEST = join(ROOT, 'node_modules/vitest/vitest.mjs')

const spawnNode = (args: readonly string[], env = {}) =>
  spawnSync(process.execPath, args, { cwd: ROOT, encoding: 'utf8', env: { ...process.env, MODEL_RUNS: '', ...env } })

/**
 * Runs the tests of one or more files with the project's settings. Returns the failure messages of each test by its
 * title, and any of a `file`.
 */
function runTests(files: string | string[], flags: readonly string[] = [], env = {}): Record<string, string[]> {
  mkdirSync(join(ROOT, '.vitest'), { recursive: true })
  const folder = mkdtempSync(join(ROOT, '.vitest/runner-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  mkdirSync(join(folder, 'test'))
  for (const [n, code] of [files].flat().entries()) {
    writeFileSync(join(folder, `test/${n}.quick.test.ts`), `import { afterAll, expect, it, vi } from 'vitest'\n${code}`)
  }
  const report = join(folder, 'report.json')
  spawnNode([VITEST, 'run', '--dir', folder, '--reporter', 'json', '--outputFile', report, ...flags], env)
  const tests: { title: string; failureMessages: string[] }[] = []
  for (const { assertionResults, message } of JSON.parse(readFileSync(report, 'utf8')).testResults) {
    tests.push(...assertionResults)
    if (message) tests.push({ title: 'file', failureMessages: [message] })
  }
  return Object.fromEntries(tests.map(({ title, failureMessages }) => [title, failureMessages]))
}

it('a failed assertion fails its test, even if the tested code catches the error', () => {
  const failures = runTests(`
    const swallow = (handler) => () => Promise.try(handler).catch(() => {})
    it('equal', swallow(() => expect(1).toBe(999)))
    it('object', swallow(() => expect({ done: 1 }).toMatchObject({ done: 999 })))
    it('value', swallow(() => expect(Promise.resolve(1)).resolves.toBe(999)))
    it('resolves', swallow(() => expect(Promise.reject(1)).resolves.toBe(1)))
    it('rejects', swallow(() => expect(Promise.resolve(1)).rejects.toThrow()))
    it('function', swallow(() => expect(async () => 1).rejects.toThrow()))
    it('unreachable', swallow(() => expect.unreachable()))
    it('fail', swallow(() => expect.fail('too late')))
    it('expected', () => expect(async () => expect(1).toBe(999)).rejects.toThrow('999'))
    it('replaced', () => expect(swallow(() => expect(1).toBe(999))().then(() => Promise.reject(2))).rejects.toBe(2))
    it('uncaught', () => expect(1).toBe(999))
    it('sound', swallow(() => expect(Promise.reject(1)).rejects.toBe(1)))
    let calls = 0
    it('called', () => expect(() => Promise.reject(++calls)).rejects.toBe(1))
    afterAll(swallow(() => expect(1).toBe(777)))
    let polls = 0
    it('poll', () => expect.poll(() => ++polls).toBe(2))`)
  const once = (text: string) => [expect.stringContaining(text)]
  expect(failures).toEqual({
    equal: once('expected 1 to be 999'),
    object: once('done: 999'),
    value: once('expected 1 to be 999'),
    resolves: once('settled the other way'),
    rejects: once('settled the other way'),
    function: once('settled the other way'),
    unreachable: once('not to be reached'),
    fail: once('too late'),
    expected: [],
    replaced: once('expected 1 to be 999'),
    uncaught: once('expected 1 to be 999'),
    sound: [],
    called: [],
    poll: [],
    file: once('expected 1 to be 777'),
  })
})

it('a fault that no request meets fails its test, unless the test allows that', () => {
  const failures = runTests(`
    import { GetItemCommand } from '@aws-sdk/client-dynamodb'
    import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
    import { addFaults } from '../../../test/support/faults/faults.ts'
    import { deny, through } from '../../../test/support/faults/through.ts'
    import { asks, createWire, refused } from '../../../test/support/faults/wire.ts'

    const fault = { before: new Error('down') }
    const reads = (open, TableName = 'outbox') => () => {
      const Key = { pk: { S: 'a' }, sk: { S: 'b' } }
      return open(createFakeDynamo().client).send(new GetItemCommand({ TableName, Key })).catch(() => {})
    }
    const faulty = (add) => reads((client) => (add(addFaults(client)), client))
    const around = (act, options) => reads((client) => through(client, (_, send) => act(send), options))
    const wired = (action) => reads((client) => {
      const wire = createWire()
      wire.once(asks(action), refused())
      return wire.tap(client)
    })

    it('unmet: next', faulty(({ next }) => next('GetItemCommand', fault, fault)))
    it('unmet: always', faulty(({ always }) => always('QueryCommand', fault)))
    it('unmet: reset', faulty(({ next, reset }) => (next('GetItemCommand', fault), reset())))
    it('unmet: through', around(async (send) => await send({})))
    it('unmet: error of the table', reads((client) => through(client, (_, send) => send()), 'missing'))
    it('unmet: deny', reads((client) => deny(client, () => false)))
    it('unmet: wire', wired('Query'))
    it('next', faulty(({ next }) => next('GetItemCommand', fault, 'none')))
    it('always', faulty(({ always }) => always('GetItemCommand', fault)))
    it('spare', faulty(({ spare }) => spare('QueryCommand', fault)))
    it('deny', reads((client) => deny(client, () => true)))
    it('delayed', around((send) => Promise.resolve().then(() => send())))
    it('changed', around((send) => send({ ConsistentRead: true })))
    it('unanswered', around((send) => send().then(() => Promise.reject(fault.before))))
    it('watched', around((send) => send(), { mayBeUnmet: true }))
    it('wire', wired('GetItem'))`)
  expect(Object.keys(failures)).toHaveLength(16)
  for (const [title, messages] of Object.entries(failures))
    expect(messages, title).toEqual(title.startsWith('unmet') ? [expect.stringContaining('No request has met')] : [])
})

it('a request that breaks a rule of a fake fails its test, even if the tested code catches the error', () => {
  const failures = runTests(`
    import { createFakeQueue } from '../../../test/support/services/fake-queue.ts'
    import { createFakeTopic } from '../../../test/support/services/fake-topic.ts'

    const toQueue = (groups, body = 'a') => () =>
      createFakeQueue('q', Date, { maxEntries: 2, maxBytes: 4 })
        .publish([...groups].map((groupId) => ({ groupId, deduplicationId: groupId, body })))
        .catch(() => {})
    const toTopic = (Message, count, mayRefuse = false) => () => {
      const { client, topicArn } = Object.assign(createFakeTopic('news'), { mayRefuse })
      const input = { TopicArn: topicArn, PublishBatchRequestEntries: Array(count).fill({ Message }) }
      return client.send({ input }).catch(() => {})
    }

    it('entries', toQueue('abc'))
    it('bytes', toQueue('ab', 'abc'))
    it('group', toQueue('aa'))
    it('sound', toQueue('ab', 'ab'))
    it('topic', toTopic('a', 11))
    it('empty', toTopic('', 1))
    it('asked for', toTopic('a', 11, true))`)
  expect(failures).toEqual({
    entries: [expect.stringContaining('3 messages')],
    bytes: [expect.stringContaining('6 bytes')],
    group: [expect.stringContaining('two messages of one group')],
    sound: [],
    topic: [expect.stringContaining('TooManyEntriesInBatchRequest')],
    empty: [expect.stringContaining('Empty message')],
    'asked for': [],
  })
})

it('a test file inherits no variable, global, spy or fake timer from the file before it', () => {
  const code = `
    globalThis.files = (globalThis.files ?? 0) + 1
    it('file ' + globalThis.files, () => {
      const { ADDED, CHANGED, DELETED, STUBBED } = process.env
      expect({ ADDED, CHANGED, DELETED, STUBBED }).toEqual({ CHANGED: 'old', DELETED: 'old' })
      expect([globalThis.stubbed, vi.isMockFunction(Math.random), vi.isFakeTimers()]).toEqual([undefined, false, false])

      Object.assign(process.env, { ADDED: 'new', CHANGED: 'new' })
      delete process.env.DELETED
      vi.stubEnv('STUBBED', 'new')
      vi.stubGlobal('stubbed', 'new')
      vi.spyOn(Math, 'random')
      vi.useFakeTimers()
    })`
  const failures = runTests([code, code], ['--maxWorkers', '1'], { CHANGED: 'old', DELETED: 'old' })
  expect(failures).toEqual({ 'file 1': [], 'file 2': [] })
})

it('a failing poll has the time to show its difference', () => {
  expect(SETTINGS.expect.poll.timeout).toBeLessThanOrEqual(SETTINGS.testTimeout / 2)
})

it.each([
  ['a file that is named', '100', [], {}],
  ['`npm test`', '2', ['--mode', 'quick'], {}],
  ['`npm test` in the gate', '100', ['--mode', 'quick'], { MODEL_RUNS: '1' }],
])('%s tries %s of 100 plans', (_, plans, flags, env) => {
  const code = `import { runs } from '../../../test/model/runs.ts'\nit(String(runs(100).numRuns), () => {})`
  expect(Object.keys(runTests(code, flags, env))).toEqual([plans])
})

it.each([
  ['MODEL_RUNS', '0'],
  ['MODEL_RUNS', 'all'],
  ['MODEL_SEED', '-1'],
])('%s=%s is rejected, because tests would try nothing', (name, value) => {
  expect(spawnNode(['test/model/runs.ts'], { [name]: value }).stderr).toContain(`Error: ${name} must be`)
})

it('the two modes of the gate together run each test file once', () => {
  const filesOf = (...flags: string[]) =>
    spawnNode([VITEST, 'list', '--filesOnly', ...flags])
      .stdout.trim()
      .split('\n')
  expect([...filesOf('--mode', 'quick'), ...filesOf('--mode', 'rest')].sort()).toEqual(filesOf().sort())
})
