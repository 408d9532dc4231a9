import { expect, it, onTestFinished, vi } from 'vitest'
import { resolveDevName, withDevNames } from '../../../src/cli/dev-names.ts'
import { createConsumer, on } from '../../../src/consumer/index.ts'
import { CONSUMERS_VARIABLE, consumerEnvironment, DEV_VARIABLE } from '../../../src/deployment/settings.ts'
import { createOutbox } from '../../../src/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { runCommand } from '../../support/command-line.ts'
import { createAppTables } from '../../support/services/app-tables.ts'

it("under `dev`, CLI commands accept a consumer's file name in place of the consumer name", async () => {
  await using aws = await startLocalAws()
  const { outboxTable, ledgerTable } = aws
  const queue = await aws.createQueue('MailConsumer', { deadLetter: true })
  const names = { outboxTable, ledgerTable, queueUrl: queue.url, deadLetterQueueUrl: queue.deadLetterUrl ?? '' }
  const shell = { ...aws.env, ...consumerEnvironment(names), [DEV_VARIABLE]: 'yes' }
  for (const [name, value] of Object.entries(shell)) vi.stubEnv(name, value)
  onTestFinished(() => void vi.unstubAllEnvs())
  await aws.startRelay({ queue })
  aws.startConsumer({ queue, consumer: createConsumer({ name: 'mail', handlers: [on('t', 'send', () => {})] }) })
  await createOutbox().transact({ events: [{ source: 'shop', type: 't', data: 1 }] })
  await aws.idle()

  // The alias does not apply to a deployed consumer, or when it would give two files the same consumer name.
  const consumers = [{ name: 'mail', ...names }]
  expect(resolveDevName({ consumers } as never, { env: {} } as never, 'MailConsumer')).toBe('MailConsumer')
  const other = { ...names, name: 'mail', ledgerTable: 'other', queueUrl: queue.url.replace('Mail', 'Other') }
  await createAppTables(aws.dynamo, { other: ['pk', 'sk'] })
  const twins = [{ ...names, name: 'MailConsumer' }, other].map(({ outboxTable: _, ...one }) => one)
  const found = { system: { dynamo: aws.dynamo, sqs: aws.sqs, consumers: twins }, target: { system: '' } }
  expect(await withDevNames(found as never, { env: shell } as never)).toBe(found)

  // If `dev` could not load the file at startup, the environment lists the consumer under its file name.
  for (const known of ['mail', 'MailConsumer']) {
    const env = { ...shell, [CONSUMERS_VARIABLE]: `${known}=${ledgerTable},${queue.url},${queue.deadLetterUrl}` }
    for (const [line, text] of [
      ['status', '│ mail '],
      ['pause MailConsumer --yes', 'mail is paused'],
      ['resume mail --yes', 'The pause of mail has ended'],
      ['pause --handler MailConsumer/send --yes', 'mail/send is paused'],
      ['resume MailConsumer/send --yes', 'The pause of mail/send has ended'],
    ] as const) {
      const ran = await runCommand(line.split(' '), env)
      expect(ran).toMatchObject({ code: 0, out: expect.stringContaining(text) })
      expect(ran.out).not.toMatch(/MailConsumer(?!\S*\.fifo)|No sign/)
    }
  }
})
