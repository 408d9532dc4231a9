import { existsSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Table } from 'aws-cdk-lib/aws-dynamodb'
import { expect, inject, it, onTestFinished, vi } from 'vitest'
import { startDev } from '../../../src/console/dev/start-dev.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { permissionsOf, someFunction, synthesise } from '../../support/cdk/cdk.ts'
import { gapsIn } from '../../support/gaps.ts'

const source = (path: string) => `'${new URL(`../../../src/${path}`, import.meta.url)}'`
const consumer = (name: string, handle: string) => `import { createConsumer, on } from ${source('consumer/index.ts')}
  const rateLimit = { name: 'provider', runs: 100, perSeconds: 1 }
  export const handler = createConsumer({ name: '${name}', handlers: [on('asked', 'run', ${handle}, { rateLimit })] })`

const FILES = {
  'loans.mjs': consumer(
    'loans',
    `({ id }, { commit }) => commit([
      { Put: { TableName: process.env.LOANS_TABLE, Item: { id } } },
      { ConditionCheck: { TableName: 'members', Key: { id }, ConditionExpression: 'attribute_not_exists(id)' } },
    ], { events: [{ source: 'loans', type: 'lent', data: 1 }] })`,
  ),
  'mail.mjs': consumer('mail', '() => {}'),
  'app.mjs': `import { createOutbox } from ${source('index.ts')}
    await createOutbox().transact({ events: [1, 2].map((data) => ({ source: 'desk', type: 'asked', data })) })`,
}

it('`dev` warns once about each mistake that would only show up in AWS', async () => {
  const folder = mkdtempSync(join(inject('testFiles'), 'dev-'))
  for (const [name, code] of Object.entries(FILES)) writeFileSync(join(folder, name), code)
  vi.stubEnv('MEMBERS_TABLE', 'members')
  const warn = vi.spyOn(console, 'warn')
  onTestFinished(() => void vi.unstubAllEnvs().restoreAllMocks())
  let printed = ''
  const dev = await startDev({
    files: [join(folder, 'loans.mjs'), join(folder, 'mail.mjs')],
    tables: { loans: ['id'], members: ['id'] },
    port: 0,
    command: [process.execPath, join(folder, 'app.mjs')],
    print: (text) => {
      printed += text
    },
    page: new URL('file:///'),
    explain: String,
  })
  onTestFinished(dev.stop)
  const isOver = (): boolean =>
    printed.match(/: handled/g)?.length === 4 && printed.match(/No handler takes/g)?.length === 2
  await waitFor(isOver, { describe: () => printed })

  const lines = gapsIn([printed]).sort()
  expect(lines).toEqual([
    expect.stringMatching(/^Deployed, such an event stops its group for an hour.* `ignore: \['lent'\]`/),
    expect.stringMatching(/^loans\/run and mail\/run have the rate limit 'provider'/),
    expect.stringMatching(/^loans\/run commits 'lent' .* `emits: \['lent'\]`/),
    expect.stringMatching(/^loans\/run commits to the table 'loans'.* Only `dev` sets LOANS_TABLE: .* `environment`/),
    expect.stringMatching(
      /^loans\/run commits to the table 'members'.* `grantWriteData` does not allow a ConditionCheck\.$/,
    ),
  ])
  expect(warn).not.toHaveBeenCalled()

  const template = synthesise((stack) => {
    const [before, after] = [someFunction(stack, 'Before'), someFunction(stack, 'After')]
    for (const [, name = '', action = ''] of printed.matchAll(/table '(\w+)'.*`table\.grant\(fn, '(.*)'\)`/g)) {
      const table = Table.fromTableArn(stack, name, `arn:aws:dynamodb:us-east-1:111111111111:table/${name}`)
      table.grantWriteData(before)
      table.grant(after, action)
    }
  })
  expect(permissionsOf(template, 'BeforeServiceRoleDefaultPolicy').join()).not.toContain('ConditionCheckItem')
  expect(permissionsOf(template, 'AfterServiceRoleDefaultPolicy')).toEqual([
    expect.stringMatching(/^Allow dynamodb:ConditionCheckItem on .*table\/members/),
    expect.stringMatching(/^Allow dynamodb:PutItem on .*table\/loans/),
  ])
})

it("`dev` refuses an invalid update and a name with `undefined` in the user's app", async () => {
  const folder = mkdtempSync(join(inject('testFiles'), 'dev-'))
  const [file, app, appLog] = [join(folder, 'loans.mjs'), join(folder, 'app.mjs'), join(folder, 'app.log')]
  writeFileSync(
    file,
    `import { createConsumer, on } from ${source('consumer/index.ts')}
    export const handler = createConsumer({ name: 'loans', handlers: [on('asked', 'lend', () => {})] })`,
  )
  writeFileSync(
    app,
    `import { writeFileSync } from 'node:fs'
    import { createOutbox } from ${source('index.ts')}
    const Update = { TableName: 'loans', Key: { id: '2' }, UpdateExpression: 'REMOVE a, a' }
    const calls = [{ writes: [{ Update }] }, { events: [{ source: 'desk', type: 'asked', key: 'a/undefined', data: 1 }] }]
    const codes = await Promise.all(calls.map((call) => createOutbox().transact(call).then(() => 'written', (error) => error.code)))
    writeFileSync(${JSON.stringify(appLog)}, codes.join())`,
  )
  const options = { files: [file], tables: { loans: ['id'] as const }, port: 0, command: [process.execPath, app] }
  const dev = await startDev({ ...options, print: () => {}, page: new URL('file:///'), explain: String })
  onTestFinished(dev.stop)
  const codes = await waitFor(() => (existsSync(appLog) && readFileSync(appLog, 'utf8')) || undefined)
  expect(codes).toBe('INVALID_TRANSACTION,INVALID_EVENT')
})

it('`dev` warns of a dropped response, of transact in a handler, and of writes that a key has skipped', async () => {
  const folder = mkdtempSync(join(inject('testFiles'), 'dev-'))
  const file = join(folder, 'loans.mjs')
  const app = join(folder, 'app.mjs')
  const appLog = join(folder, 'app.log')
  const producer = `import { createOutbox } from ${source('index.ts')}
    const publish = (type, key, writes) => createOutbox().transact({ writes, events: [{ source: 'desk', type, key, data: 1 }] })`
  writeFileSync(
    file,
    `import { createConsumer, on } from ${source('consumer/index.ts')}
    ${producer}
    const Update = { TableName: 'loans', Key: { id: '2' }, UpdateExpression: 'REMOVE a' }
    const handlers = [on('asked', 'lend', async () => { await publish('lent', 'lent') }), on('lent', 'mail', (_, ctx) => ctx.commit([{ Update }]))]
    const consumer = createConsumer({ name: 'loans', handlers })
    export const handler = async (event, context) => { await consumer(event, context) }`,
  )
  writeFileSync(
    app,
    `${producer}
    import { writeFileSync } from 'node:fs'
    const warnings = []
    console.warn = (line) => warnings.push(line)
    for (const v of [1, 2, 3]) await publish('asked', 'k', [{ Put: { TableName: 'loans', Item: { id: '1', v } } }])
    writeFileSync(${JSON.stringify(appLog)}, warnings.join('\\n'))`,
  )
  let printed = ''
  const dev = await startDev({
    files: [file],
    tables: { loans: ['id'] },
    port: 0,
    command: [process.execPath, app],
    print: (text) => {
      printed += text
    },
    page: new URL('file:///'),
    explain: String,
  })
  onTestFinished(dev.stop)
  await waitFor(() => printed.match(/: handled/g)?.length === 2, { describe: () => printed })
  const warned = await waitFor(() => (existsSync(appLog) && readFileSync(appLog, 'utf8')) || undefined)
  expect(gapsIn([printed, warned]).sort()).toEqual([
    expect.stringContaining('A handler of loans calls `transact`'),
    expect.stringContaining('The function of loans does not return'),
    expect.stringContaining('but different writes'),
    expect.stringContaining("loans/mail commits to the table 'loans'"),
  ])
})

it("`dev`'s page reports a dropped response and a second commit, until the code is fixed", async () => {
  const folder = mkdtempSync(join(inject('testFiles'), 'dev-'))
  const file = join(folder, 'loans.mjs')
  const write = (handle: string, call: string): void =>
    writeFileSync(
      file,
      `import { createConsumer, on } from ${source('consumer/index.ts')}
      const consumer = createConsumer({ name: 'loans', handlers: [on('asked', 'lend', ${handle})] })
      export const handler = async (event, context) => { ${call} consumer(event, context) }`,
    )
  write('(_, { commit }) => commit([]).then(() => commit([]).catch(() => {}))', 'await')
  let printed = ''
  const print = (text: string): void => {
    printed += text
  }
  const options = { files: [file], tables: {}, port: 0, command: [], print }
  const dev = await startDev({ ...options, page: new URL('file:///'), explain: String })
  onTestFinished(dev.stop)

  const { origin, hash } = new URL(dev.url())
  const headers = { origin, authorization: `Bearer ${hash.slice(1)}` }
  const causesAfterEvent = async (count: number): Promise<unknown> => {
    const body = JSON.stringify({ source: 'desk', type: 'asked', data: {} })
    await fetch(`${origin}/api/send`, { method: 'POST', headers, body })
    await waitFor(() => printed.match(/: handled/g)?.length === count, { describe: () => printed })
    return Object(await (await fetch(`${origin}/api/dev-problems`, { headers })).json()).causes
  }

  const details = [expect.stringMatching(/^loans\/lend .* called it twice/), expect.stringContaining('does not return')]
  expect(await causesAfterEvent(1)).toMatchObject([{ mood: 'bad', text: `${file} would lose work on AWS`, details }])

  write('(_, { commit }) => commit([])', 'return await')
  await waitFor(() => printed.includes('the code has changed'))
  expect(await causesAfterEvent(2)).toEqual([])
})
