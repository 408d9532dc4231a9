import { DescribeTableCommand, DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { GetQueueAttributesCommand, SQSClient } from '@aws-sdk/client-sqs'
import { SSMClient } from '@aws-sdk/client-ssm'
import { expect } from 'vitest'
import { systemClock } from '../../../../src/base/clock.ts'
import { type Ran, runCommand } from '../../../support/command-line.ts'
import { linkedSections, readCommands, readSection, withYes } from '../../../support/project/pages.ts'
import type { Simulator } from '../../simulator/simulator.ts'
import type { Region } from './region.ts'

const USAGE_ERROR = 2
const LARGE_TABLE = { TableSizeBytes: 17 * 1024 ** 2 }
/** The CLI itself asks for these flags, so a page need not mention them. */
const ASKED_FOR = ['--yes', '--reason']

/** `words`: all that the command printed, without frames and line breaks. */
export type Typed = Ran & { readonly words: string }
type Account = Pick<Region, 'region' | 'catchUpSweeper' | 'parameters' | 'createdAt'>
export type ExitCode = number | 'any'
export type Type = (line: string, code?: ExitCode) => Promise<Typed>

/**
 * Runs the CLI in this process. Until it ends, its clients for DynamoDB, SQS and SSM reach the simulator, and the
 * system clock is virtual. `PROCEDURE_PRINT=1` shows each command with its output. With `isLarge`, each table reports
 * over 16 MB.
 */
export async function runLine(simulator: Simulator, region: Account, line: string, isLarge = false): Promise<Typed> {
  await region.catchUpSweeper()
  const operator = simulator.spawn('operator')
  const sqs = simulator.sqs.clientFor(operator)
  const sendToSqs = async (command: unknown, options?: object): Promise<unknown> => {
    if (!(command instanceof GetQueueAttributesCommand)) return sqs.send(command as never, options)
    const queue = simulator.sqs.queues().find(({ url }) => url === command.input.QueueUrl)
    return { Attributes: { ...queue?.attributes(), ...(await sqs.send(command)).Attributes } }
  }
  const dynamo = simulator.dynamo.clientFor(operator)
  const sendToDynamo = async (command: unknown, options?: object): Promise<unknown> => {
    if (!(command instanceof DescribeTableCommand)) return dynamo.send(command as never, options)
    const CreationDateTime = new Date(region.createdAt(command.input.TableName ?? '') ?? 0)
    return { Table: { ...(await dynamo.send(command)).Table, CreationDateTime, ...(isLarge && LARGE_TABLE) } }
  }
  const Parameters = region.parameters()
  const realClock = { ...systemClock }
  Object.assign(systemClock, operator.clock)
  Object.assign(DynamoDBClient.prototype, { send: sendToDynamo })
  Object.assign(SQSClient.prototype, { send: sendToSqs })
  Object.assign(SSMClient.prototype, { send: async () => ({ Parameters }) })
  const restore = (): void => {
    Object.assign(systemClock, realClock)
    for (const { prototype } of [DynamoDBClient, SQSClient, SSMClient]) Reflect.deleteProperty(prototype, 'send')
  }
  operator.onEnd(restore)
  const argv = Array.from(line.matchAll(/"([^"]*)"|'([^']*)'|\S+/g), ([word, a, b]) => a ?? b ?? word)
  const ran = await runCommand([...argv, '--region', region.region], { DYNAMODB_OUTBOX_BY: 'operator' })
  operator.kill('its command has ended')
  if (process.env['PROCEDURE_PRINT']) process.stdout.write(`$ ${line}\n${ran.out}${ran.err}\n`)
  return { ...ran, words: (ran.out + ran.err).replace(/[\s│]+/g, ' ') }
}

/**
 * Opens a section such as `guides/changes.md#roll-back`. As for a reader, the sections that it links to belong to it.
 * `names` replaces text in their commands, and may add only flags that they mention.
 */
export async function openSection(type: Type, section: string, names: Readonly<Record<string, string>> = {}) {
  const sections = [`docs/${section}`, ...(await linkedSections(`docs/${section}`))]
  const texts = await Promise.all(sections.map(readSection))
  expect(texts[0], section).not.toBe('')
  const text = texts.join('').replace(/^ *> /gm, '').replace(/\s+/g, ' ')
  const untyped = (await Promise.all(sections.map(readCommands))).map((lines) =>
    lines.map((line) => line.replace(/^npx dynamodb-outbox /, '')),
  )
  /** The section's own commands come before those behind its links. */
  const find = (start: string): { readonly lines: string[]; readonly at: number } => {
    for (const lines of untyped) {
      const at = lines.findIndex((line) => line.startsWith(start))
      if (at !== -1) return { lines, at }
    }
    throw new Error(`${section} does not continue with ${start}`)
  }
  const named = (line = ''): string => Object.entries(names).reduce((own, pair) => own.replaceAll(...pair), line)
  const typeOwn: Type = (line, code) => {
    const flags = line.match(/(?<= )--[a-z-]+/g) ?? []
    const lacking = flags.filter((flag) => !ASKED_FOR.includes(flag) && !new RegExp(`${flag}(?![a-z-])`).test(text))
    if (lacking.length > 0) throw new Error(`${section} lacks these flags: ${lacking.join(' ')}`)
    return type(line, code)
  }
  const take = (start: string): string => {
    const { lines, at } = find(start)
    return named(lines.splice(0, at + 1).at(-1))
  }
  return {
    /** Types the next command that begins with `start`. If it is the dry run of a harmful one, repeats it with `--yes`. */
    next: async (start: string, code?: ExitCode): Promise<Typed> => {
      const line = take(start)
      const [confirmed] = withYes(line)
      if (confirmed !== undefined) expect((await typeOwn(line, 'any')).code, line).not.toBe(USAGE_ERROR)
      return typeOwn(confirmed ?? line, code)
    },
    /** Types that command, which must be printed as a dry run, and repeats it with `--yes`. */
    confirm: async (start: string, code?: ExitCode): Promise<Typed> => {
      const line = take(start)
      expect(line, section).not.toContain('--yes')
      expect((await typeOwn(line, 'any')).code, line).not.toBe(USAGE_ERROR)
      return typeOwn(`${line} --yes`, code)
    },
    /** Types that command as it is printed, and stays before it. */
    peek: (start: string, code?: ExitCode): Promise<Typed> => {
      const { lines, at } = find(start)
      return typeOwn(named(lines[at]), code)
    },
    /** Types a command that the section describes in words. The section must mention each of its flags. */
    type: typeOwn,
    /** Ties a played step that has no command to the page. Do not use it for a sentence that only states a result. */
    says: (words: string): void => expect(text, section).toContain(words),
  }
}
