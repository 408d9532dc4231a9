import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import type { Command } from 'commander'
import { systemClock } from '../../base/clock.ts'
import { omitUndefined } from '../../base/members.ts'
import { LEDGER_TABLE } from '../../table/definition.ts'
import { ensureIndex } from '../../table/dynamo-add-index.ts'
import { createTables } from '../../table/dynamo-create-tables.ts'
import { cliClientConfig } from '../client-settings.ts'
import { createCommand, JSON_HELP, PROFILE_HELP } from '../command.ts'
import { chooseRegion } from '../default-variables.ts'
import { type Io, showProgress, usageError } from '../io.ts'
import { verbatim } from '../report.ts'

type Options = {
  readonly outboxTable: string | false
  readonly ledgerTable: string
  readonly endpoint?: string
  readonly region?: string
  readonly profile?: string
  readonly yes?: boolean
  readonly json?: boolean
}

export function installCommand(io: Io): Command {
  const about = {
    name: 'install',
    summary: 'create an outbox table and a ledger table, or add the ledger’s index',
    examples: ['install --endpoint http://127.0.0.1:8000', 'install --outbox-table shop-outbox --yes'],
  }

  return createCommand<Options>(about, io, async (options) => {
    const { ledgerTable } = options
    const outboxTable = options.outboxTable === false ? undefined : options.outboxTable

    const client = await connect(options, io)
    await createTables({ client, ledgerTable, ...omitUndefined({ outboxTable }) })
    if (!(await waitForIndex(client, ledgerTable, io))) return { ok: false }

    const region = await client.config.region()
    const where = options.yes ? ` in ${region}` : ''
    const tables =
      outboxTable === undefined ? `table ${ledgerTable} is` : `tables ${outboxTable} and ${ledgerTable} are`
    const json = { outboxTable, ledgerTable, ...(options.yes && { region }) }
    return { json, text: verbatim(`The ${tables} ready${where}.`), ok: true }
  })
    .option('--outbox-table <name>', 'the name of the outbox table', 'outbox')
    .option('--no-outbox-table', 'create only the ledger table')
    .option('--ledger-table <name>', 'the name of the ledger table', 'ledger')
    .option('--endpoint <url>', 'the DynamoDB endpoint; default: AWS_ENDPOINT_URL_DYNAMODB or AWS_ENDPOINT_URL')
    .option('--region <region>', 'the AWS Region')
    .option('--profile <name>', PROFILE_HELP)
    .option('--yes', 'confirm changes in AWS, or at any endpoint that is not on this machine')
    .option('--json', JSON_HELP)
}

/**
 * Adds the ledger table's GSI if it is missing, and waits until it is ready. Returns false if interrupted by Ctrl-C.
 */
async function waitForIndex(client: DynamoDBClient, ledgerTable: string, io: Io): Promise<boolean> {
  const isReady = (): Promise<boolean> => ensureIndex(client, ledgerTable, LEDGER_TABLE)
  if (await isReady()) return true

  io.err(
    `Adding an index to ${ledgerTable}. This can take minutes. The table stays in use, and you can press Ctrl-C and run this again.\n`,
  )

  const progress = showProgress(io, 'seconds')
  try {
    for (let seconds = 0; !io.signal.aborted; seconds++) {
      if (await isReady()) return true
      progress.seen(seconds)
      await systemClock.sleep(1000)
    }
    return false
  } finally {
    progress.end()
  }
}

/** Dummy credentials for a local DynamoDB emulator, which requires credentials but does not check them. */
const LOCAL = { accessKeyId: 'local', secretAccessKey: 'local' }

async function connect(options: Options, io: Io): Promise<DynamoDBClient> {
  const { region, yes } = options
  const { env } = io
  const endpoint = endpointOf(options, env)
  if (endpoint !== undefined && isLoopback(endpoint)) {
    const credentials = env['AWS_ACCESS_KEY_ID'] ? undefined : LOCAL
    return new DynamoDBClient({
      ...cliClientConfig(),
      endpoint,
      region: region ?? (env['AWS_REGION'] || 'us-east-1'),
      ...omitUndefined({ credentials }),
    })
  }

  if (!yes)
    throw usageError(
      `${endpoint === undefined ? 'This would create the tables in AWS' : `The endpoint ${endpoint} is on another machine`}. Add --yes to do that, or use a DynamoDB on this machine: --endpoint http://127.0.0.1:8000.`,
    )
  return new DynamoDBClient({
    ...cliClientConfig(),
    ...omitUndefined({ endpoint }),
    ...(await chooseRegion(options, io)),
  })
}

/**
 * Returns the endpoint from the flag or the variables. Throws a usage error if it is not a URL with a host. An empty
 * one does not count as unset, because a script that meant an emulator would then create tables in AWS.
 */
function endpointOf(options: Options, env: Io['env']): string | undefined {
  const { AWS_ENDPOINT_URL_DYNAMODB, AWS_ENDPOINT_URL } = env
  const settings = omitUndefined({ '--endpoint': options.endpoint, AWS_ENDPOINT_URL_DYNAMODB, AWS_ENDPOINT_URL })
  const [[setting, endpoint] = []] = Object.entries(settings)
  // `localhost:8000` parses too, as a URL with the scheme `localhost:`.
  if (endpoint === undefined || URL.parse(endpoint)?.hostname) return endpoint

  throw usageError(
    endpoint === ''
      ? `${setting} is empty. Set it to a URL such as http://127.0.0.1:8000, or remove it.`
      : `${setting} must be a URL that begins with http:// or https://, such as http://127.0.0.1:8000.`,
  )
}

/** Whether an endpoint is on this machine. */
function isLoopback(endpoint: string): boolean {
  const { hostname } = new URL(endpoint)
  return /^(127(\.\d+){3}|localhost|.+\.localhost|\[::1\])$/.test(hostname)
}
