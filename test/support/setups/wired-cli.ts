import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { SQSClient } from '@aws-sdk/client-sqs'
import { vi } from 'vitest'
import { systemClock } from '../../../src/base/clock.ts'
import { type Ran, runCommand, type Typed, withWords } from '../command-line.ts'
import { REGION } from '../outbox-rows.ts'
import type { WiredShop } from './wired-shop.ts'

/** Runs a command against a wired shop, in its virtual time. A string is split at its spaces. */
export async function typeIn(
  shop: WiredShop,
  line: string | readonly string[],
  flush?: () => Promise<unknown>,
): Promise<Typed> {
  const { dynamo, sqs, outboxTable, consumers } = shop.system
  const spies = [
    vi.spyOn(DynamoDBClient.prototype, 'send').mockImplementation(dynamo.send),
    vi.spyOn(SQSClient.prototype, 'send').mockImplementation(sqs.send),
    vi.spyOn(systemClock, 'now').mockImplementation(shop.clock.now),
    vi.spyOn(systemClock, 'sleep').mockImplementation(shop.clock.sleep),
  ]
  const where = consumers.flatMap(({ name, ledgerTable, queueUrl, deadLetterQueueUrl }) => [
    '--consumer',
    `${name}=${ledgerTable},${queueUrl},${deadLetterQueueUrl}`,
  ])

  try {
    const typed = typeof line === 'string' ? line.split(' ') : line
    const argv = [...typed, '--outbox-table', outboxTable, ...where, '--region', REGION]
    return withWords(await runCommand(argv, { DYNAMODB_OUTBOX_BY: 'ann' }, undefined, undefined, flush))
  } finally {
    for (const spy of spies) spy.mockRestore()
  }
}

/** Returns the last command that a report suggests, without the program's name and the flags that name the system. */
export function suggestedIn({ out }: Ran): string {
  const commands = out.replaceAll(/\\\n */g, '').match(/(?<=^ {2}dynamodb-outbox ).*?(?= --(?:region|outbox-table))/gm)
  return commands?.at(-1) ?? ''
}
