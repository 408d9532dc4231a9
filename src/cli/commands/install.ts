import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import type { Command } from 'commander'
import { given } from '../../options.ts'
import { createTables } from '../../table/dynamo-create-tables.ts'
import { createCommand, JSON_HELP } from '../command.ts'
import { EXIT, type Io, printJson, usageError } from '../io.ts'

type Options = {
  readonly outboxTable: string
  readonly ledgerTable: string
  readonly endpoint?: string
  readonly region?: string
  readonly yes?: boolean
  readonly json?: boolean
}

export function installCommand(io: Io): Command {
  const about = {
    name: 'install',
    summary: 'create an outbox table and a ledger table, for tests',
    examples: ['install --endpoint http://127.0.0.1:8000', 'install --outbox-table shop-outbox --yes'],
  }
  return createCommand<Options>(about, io, async (options) => {
    const { outboxTable, ledgerTable, json } = options
    const client = connect(options, io)
    await createTables({ client, outboxTable, ledgerTable })
    if (json) printJson(io, { outboxTable, ledgerTable })
    else io.out(`The tables ${outboxTable} and ${ledgerTable} are ready.\n`)
    return EXIT.ok
  })
    .option('--outbox-table <name>', 'the name of the outbox table', 'outbox')
    .option('--ledger-table <name>', 'the name of the ledger table', 'ledger')
    .option('--endpoint <url>', 'of DynamoDB; default: AWS_ENDPOINT_URL_DYNAMODB or AWS_ENDPOINT_URL')
    .option('--region <region>', 'the AWS Region')
    .option('--yes', 'create them even in AWS, or on another machine')
    .option('--json', JSON_HELP)
}

/** A local engine accepts any credentials, but it needs some. */
const LOCAL = { accessKeyId: 'local', secretAccessKey: 'local' }

function connect({ endpoint: named, region, yes }: Options, { env }: Io): DynamoDBClient {
  const endpoint = named ?? env['AWS_ENDPOINT_URL_DYNAMODB'] ?? env['AWS_ENDPOINT_URL']
  if (endpoint !== undefined && isLoopback(endpoint)) {
    const credentials = env['AWS_ACCESS_KEY_ID'] ? undefined : LOCAL
    return new DynamoDBClient({
      endpoint,
      region: region ?? env['AWS_REGION'] ?? 'us-east-1',
      ...given({ credentials }),
    })
  }
  if (!yes)
    throw usageError(
      `${endpoint === undefined ? 'This would create the tables in AWS' : `The endpoint ${endpoint} is on another machine`}. Add --yes to do that, or use a DynamoDB on this machine: --endpoint http://127.0.0.1:8000.`,
    )
  return new DynamoDBClient(given({ endpoint, region }))
}

/** Whether an endpoint is on this machine. Throws a usage error if it is not a URL. */
function isLoopback(endpoint: string): boolean {
  if (!URL.canParse(endpoint)) throw usageError('--endpoint must be a URL such as http://127.0.0.1:8000.')
  const { hostname } = new URL(endpoint)
  return /^(127(\.\d+){3}|localhost|.+\.localhost|\[::1\])$/.test(hostname)
}
