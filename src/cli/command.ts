import { userInfo } from 'node:os'
import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { GetQueueUrlCommand, SQSClient } from '@aws-sdk/client-sqs'
import { paginateGetParametersByPath, SSMClient } from '@aws-sdk/client-ssm'
import { Command, Option } from 'commander'
import { type DeployedOutbox, readDeployedOutboxes, SYSTEMS_PATH } from '../deployed-names.ts'
import type { OutboxSystem } from '../ops/system.ts'
import { shellWord } from '../ops/words.ts'
import { given } from '../options.ts'
import { CONSUMERS_VARIABLE } from '../settings.ts'
import { withTimeout } from './client-settings.ts'
import { explainError } from './explain-error.ts'
import { EXIT, type ExitCode, type Io, usageError } from './io.ts'
import { askCloudWatch } from './oldest-message.ts'

type About = { readonly name: string; readonly summary: string; readonly examples: readonly string[] }

/** Creates a command that never throws: an error becomes one line on standard error, and an exit code. */
export function createCommand<Options extends object>(
  { name, summary, examples }: About,
  io: Io,
  run: (options: Options, args: readonly string[]) => Promise<ExitCode>,
): Command {
  const command = new Command(name)
    .summary(summary)
    .description(summary)
    .addHelpText('after', `\nExamples:\n${examples.map((line) => `  $ dynamodb-outbox ${line}\n`).join('')}`)
  return command.action(async (...given: unknown[]) => {
    // Commander passes the arguments, then the options and the command.
    const args = given
      .slice(0, -2)
      .flat()
      .filter((arg): arg is string => typeof arg === 'string')
    io.finish(await guarded(io, () => run(command.opts<Options>(), args)))
  })
}

export const JSON_HELP = 'print one JSON document instead of text'
export const ID_HELP = 'an event id, its first characters, or the source'
export const KEY_HELP = 'after a source: the event key, or "group sequence"'

/** Options that every command for a system has. */
type CommonOptions = SystemOptions & { readonly json?: boolean }

type Run<Options> = (
  context: FoundSystem & {
    readonly options: Options & CommonOptions
    readonly args: readonly string[]
    readonly io: Io
  },
) => Promise<ExitCode>

/** Creates a command that works on a deployed system. */
export function systemCommand<Options extends object>(about: About, io: Io, run: Run<Options>): Command {
  const work = async (options: Options & CommonOptions, args: readonly string[]): Promise<ExitCode> =>
    run({ ...(await findSystem(options, io)), options, args, io })
  return createCommand(about, io, work)
    .option('--json', JSON_HELP)
    .option('--system <name>', 'which outbox, if there are several: <stack>/<construct>')
    .option('--region <region>', 'the AWS Region')
    .addOption(byName('--outbox-table <name>', 'the outbox table'))
    .addOption(byName('--consumer <spec...>', CONSUMER_SPEC))
    .addOption(byName('--relay <function>', 'the relay, for doctor'))
    .addOption(byName('--sweeper <function>', 'the sweeper, for doctor'))
    .addOption(new Option('--pull-source <source...>', 'deprecated: use --worker-source').hideHelp())
    .addOption(byName('--worker-source <source...>', 'also look at events of these sources, which workers handle'))
    .addOption(byName('--ledger-table <name...>', 'the ledger of your workers'))
}

function byName(flags: string, description: string): Option {
  return new Option(flags, description).helpGroup('Without the constructs, name your resources:')
}

export type ActFlags = { readonly yes?: boolean; readonly by?: string; readonly reason?: string }

/** Adds the options of a command that changes data. */
export function addActOptions(command: Command): Command {
  return command
    .option('--yes', 'do it')
    .option('--by <name>', 'who does this; default: your user name. Recorded')
    .option('--reason <text>', 'why. Recorded')
}

async function guarded(io: Io, work: () => Promise<ExitCode>): Promise<ExitCode> {
  try {
    const code = await work()
    return io.signal.aborted ? EXIT.interrupted : code
  } catch (error) {
    if (io.signal.aborted) return EXIT.interrupted
    io.err(`error: ${explainError(error)}\n`)
    return EXIT.refused
  }
}

/** The name that is recorded for an act. Default: the user name on this machine. */
export function whoActs(by: string | undefined, { env }: Io): string {
  const name = by ?? env['DYNAMODB_OUTBOX_BY'] ?? userInfo().username
  return name.replace(/[^ -~]/g, '?').slice(0, 64) || 'unknown'
}

type SystemOptions = {
  readonly system?: string
  readonly outboxTable?: string
  readonly consumer?: readonly string[]
  readonly relay?: string
  readonly sweeper?: string
  readonly region?: string
  readonly ledgerTable?: readonly string[]
  readonly pullSource?: readonly string[]
  readonly workerSource?: readonly string[]
}

/** The end of a command that is printed to be copied, so that it goes to the same outbox. */
export function sameSystem({ system, region }: SystemOptions): string {
  return Object.entries(given({ system, region }))
    .map(([flag, name]) => ` --${flag} ${shellWord(name)}`)
    .join('')
}

/** `entry` also has the names of the functions. */
type FoundSystem = { readonly system: OutboxSystem; readonly entry: DeployedOutbox }

/**
 * Finds the system to work on. If the options name tables or queues, it uses those. Otherwise it reads the SSM
 * parameters that the constructs write under `/dynamodb-outbox/` in this account and Region. Throws a usage error if it
 * finds no outbox, or several and `--system` is missing.
 */
async function findSystem(options: SystemOptions, io: Io): Promise<FoundSystem> {
  const region = given({ region: options.region })
  const sqs = new SQSClient({ ...withTimeout(), ...region })
  const entry =
    (await findByName(options, { io, sqs })) ??
    choose(
      await readAll(new SSMClient({ ...withTimeout(), ...region })),
      options.system ?? io.env['DYNAMODB_OUTBOX_SYSTEM'],
    )
  const { outboxTable } = entry
  const consumers = entry.consumers.map(({ handler: _, ...one }) => one)
  // A shell with the environment of a worker knows its ledger.
  const { OUTBOX_TABLE, LEDGER_TABLE } = io.env
  const ledgerTables =
    options.ledgerTable ?? (LEDGER_TABLE && OUTBOX_TABLE && OUTBOX_TABLE === outboxTable ? [LEDGER_TABLE] : undefined)
  const readOldestMessage = askCloudWatch(region, io.env)
  const optional = given({
    outboxTable,
    workerSources: options.workerSource ?? options.pullSource,
    ledgerTables,
    readOldestMessage,
  })
  return { system: { dynamo: new DynamoDBClient({ ...withTimeout(), ...region }), sqs, consumers, ...optional }, entry }
}

/** Undefined if the options name no resources. */
async function findByName(
  { outboxTable: table, consumer: specs, relay, sweeper }: SystemOptions,
  { io, sqs }: { readonly io: Io; readonly sqs: SQSClient },
): Promise<DeployedOutbox | undefined> {
  const outboxTable = table ?? (io.env['OUTBOX_TABLE'] || undefined)
  const consumer = specs ?? (table === undefined ? consumerIn(io.env) : [])
  if (outboxTable === undefined && (relay ?? sweeper) !== undefined)
    throw usageError('--relay and --sweeper need --outbox-table. Name the outbox table too.')
  if (outboxTable === undefined && consumer.length === 0) return undefined
  const consumers = await Promise.all(consumer.map((spec) => findConsumer(sqs, spec)))
  return { name: outboxTable ?? 'consumers', consumers, ...given({ outboxTable, relay, sweeper }) }
}

/** A shell that `dev` has started knows its consumers, and a deployed function knows its own. */
function consumerIn(env: Io['env']): readonly string[] {
  const several = env[CONSUMERS_VARIABLE]
  if (several) return several.split(' ')
  const { OUTBOX_TABLE, LEDGER_TABLE, QUEUE_URL, DEAD_LETTER_QUEUE_URL } = env
  if (!OUTBOX_TABLE || !LEDGER_TABLE || !QUEUE_URL || !DEAD_LETTER_QUEUE_URL) return []
  const name = QUEUE_URL.replace(/^.*\/|\.fifo$/g, '')
  return [`${name}=${LEDGER_TABLE},${QUEUE_URL},${DEAD_LETTER_QUEUE_URL}`]
}

async function readAll(client: SSMClient): Promise<readonly DeployedOutbox[]> {
  const parameters: { name: string; value: string }[] = []
  for await (const page of paginateGetParametersByPath({ client }, { Path: SYSTEMS_PATH, Recursive: true }))
    for (const { Name = '', Value = '' } of page.Parameters ?? []) parameters.push({ name: Name, value: Value })
  return readDeployedOutboxes(parameters)
}

function choose(entries: readonly DeployedOutbox[], wanted: string | undefined): DeployedOutbox {
  const named = entries.filter(({ name }) => wanted === undefined || name === wanted || name.startsWith(`${wanted}/`))
  const [only, ...more] = named
  const names = entries.map(({ name }) => name).join(', ')
  if (only === undefined)
    throw usageError(
      entries.length === 0
        ? 'No outbox is deployed in this account and Region. Check both (`aws sts get-caller-identity`, --region), or name your tables and queues with --outbox-table and --consumer.'
        : `There is no outbox ${wanted} in this account and Region. Set --system to one of: ${names}.`,
    )
  if (more.length > 0) throw usageError(`There are several outboxes. Set --system to one of: ${names}.`)
  return only
}

const CONSUMER_SPEC = 'name=ledger,queue,deadLetterQueue[,function]'

async function findConsumer(sqs: SQSClient, spec: string): Promise<DeployedOutbox['consumers'][number]> {
  const [name = '', rest = ''] = spec.split(/=(.*)/s)
  const [ledgerTable = '', queue = '', deadLetterQueue = '', handler] = rest.split(',')
  if ([name, ledgerTable, queue, deadLetterQueue, handler].includes(''))
    throw usageError(`--consumer must be ${CONSUMER_SPEC}.`)
  const [queueUrl, deadLetterQueueUrl] = await Promise.all([urlOf(sqs, queue), urlOf(sqs, deadLetterQueue)])
  return { name, ledgerTable, queueUrl, deadLetterQueueUrl, ...given({ handler }) }
}

/** Accepts the name or the URL of a queue. */
async function urlOf(sqs: SQSClient, queue: string): Promise<string> {
  if (queue.includes('://')) return queue
  return (await sqs.send(new GetQueueUrlCommand({ QueueName: queue }))).QueueUrl ?? ''
}
