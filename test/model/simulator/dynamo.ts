import type { AttributeValue, CreateTableInput, DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { createTableInput, LEDGER_TABLE } from '../../../src/table/definition.ts'
import { createFakeDynamo, type FakeDynamoOptions, type FakeTable } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { abortable } from '../../../src/testing/fake-client.ts'
import { createPartitions, type PartitionLimits } from './partitions.ts'
import type { Process } from './process.ts'
import type { Wire } from './wire.ts'

export type Item = Readonly<Record<string, AttributeValue>>

export type ItemChange = {
  readonly before: Item | undefined
  readonly after: Item | undefined
  readonly at: number
  /** The process whose request changed the item. Undefined if the test changed it directly. */
  readonly by: Process | undefined
}

export type Table = Omit<FakeTable, 'onChange'> & {
  readonly onChange: (listener: (change: ItemChange) => void) => void
  /** Returns the item with this key, which has the format of `keyOf`. */
  readonly at: (key: string) => Item | undefined
}

export type ModelDynamo = {
  readonly table: (name: string) => Table
  readonly createTable: (input: CreateTableInput) => void
  /** Returns a client for one process. Its requests go through the wire, which adds latency and faults. */
  readonly clientFor: (process: Process) => DynamoDBClient
}

export type ModelDynamoOptions = Required<Pick<FakeDynamoOptions, 'clock'>> & {
  readonly randomAt: (...parts: readonly (string | number)[]) => number
  readonly wire: Wire
  readonly region: string
  readonly partitions?: PartitionLimits
  /** Called with the keys of the outbox rows that a `Query` or `BatchGetItem` returned, and the time it was sent. */
  readonly onRead?: (process: Process, keys: readonly string[], begun: number) => void
  /**
   * Called if a `TransactGetItems` finds its first item, or fails. The relay uses that operation to look for a row that
   * is missing from a query result.
   */
  readonly onLook?: (process: Process) => void
  /** Called with the stored item if a PartiQL statement fails its condition. */
  readonly onRefused?: (process: Process, item: Item) => void
  /** Summarizes a request for the transcript. Returns undefined if the request needs no line there. */
  readonly describe: (op: string, input: unknown) => (() => string) | undefined
}

type Command = { readonly constructor: { readonly name: string }; readonly input: object }
type Answer = {
  readonly Items?: readonly Item[]
  readonly Responses?: readonly {
    readonly Item?: Item
    readonly Error?: { readonly Code: string; readonly Item?: Item }
  }[]
}

/** Creates an in-memory DynamoDB with the tables `outbox`, `ledger` and `data`. The last holds the app's own items. */
export function createModelDynamo(options: ModelDynamoOptions): ModelDynamo {
  const { clock, randomAt, wire, describe, region, onRead, onLook, onRefused, partitions } = options
  const fake = createFakeDynamo({ clock, luck: randomAt })
  fake.createTable(createTableInput('data', LEDGER_TABLE))
  /**
   * The process whose request is being executed. The fake reports changes synchronously, so they are this process's.
   */
  let author: Process | undefined
  let answers = 0
  let draws = 0
  const limit = partitions && createPartitions(partitions, fake.table('outbox'), () => randomAt('partition', ++draws))

  const table = (name: string): Table => {
    const { onChange, ...rest } = fake.table(name)
    return {
      ...rest,
      onChange: (listener) => onChange((change) => listener({ ...change, by: author })),
      at: (key) => rest.get(...(key.split('\0') as [string, string])),
    }
  }
  const carryOut = async (process: Process, op: string, { input }: Command, partial?: (part: number) => number) => {
    const rejected = limit?.(op, input) ?? []
    author = process
    const answering = fake.execute(op, input, (part) =>
      rejected[part] ? { code: 'ThrottlingError' } : faultOf(partial?.(part) ?? 1),
    )
    author = undefined
    const answer = await answering
    if (op !== 'BatchExecuteStatement') return answer
    const { Responses = [] } = answer as Answer
    for (const { Error: { Code = '', Item = undefined } = {} } of Responses)
      if (Code === 'ConditionalCheckFailed' && Item !== undefined) onRefused?.(process, Item)
    // Some DynamoDB emulators omit the stored item from a failed condition's error, so omit it at random.
    const hides = ({ Error: error }: object & { Error?: object }) => error && randomAt('shows', ++answers) < 0.3
    return { Responses: Responses.map((one) => (hides(one) ? { Error: { ...one.Error, Item: undefined } } : one)) }
  }
  const clientFor = (process: Process): DynamoDBClient => {
    const send = async (command: Command, given?: { readonly abortSignal?: AbortSignal }): Promise<object> => {
      const op = command.constructor.name.replace(/Command$/, '')
      const begun = clock.now()
      // A sweep queries every index shard, and most are empty. To save time, empty results get no latency or faults.
      if (op === 'Query' && 'IndexName' in command.input) {
        const answer = (await fake.execute(op, command.input)) as { readonly Count: number }
        if (answer.Count === 0) return answer
      }
      const apply = (partial?: (part: number) => number) => carryOut(process, op, command, partial)
      const { input } = command
      const request = { service: 'dynamo', target: 'dynamo', op, input, about: describe(op, input), apply } as const
      const answering = abortable(() => wire.call(process, request), given)
      if (op === 'TransactGetItems') {
        const answer = await answering.catch((error) => {
          onLook?.(process)
          throw error
        })
        if ((answer as Answer).Responses?.[0]?.Item !== undefined) onLook?.(process)
        return answer
      }
      const answer = await answering
      if (op === 'Query' || op === 'BatchGetItem') onRead?.(process, keysIn(answer), begun)
      return answer
    }
    return { send, config: { region: async () => region, serviceId: 'DynamoDB' } } as unknown as DynamoDBClient
  }
  return { table, createTable: fake.createTable, clientFor }
}

/**
 * Maps a random number to the fault of one batch entry. The entry is rejected, is applied but reported as failed, or
 * has no fault.
 */
function faultOf(draw: number) {
  if (draw < 0.3) return { code: draw < 0.2 ? 'ThrottlingError' : 'TransactionConflict' }
  return draw < 0.6 ? { code: 'InternalServerError', applied: true } : undefined
}

function keysIn(answer: object): string[] {
  const { Items, Responses } = answer as { Items?: readonly Item[]; Responses?: Readonly<Record<string, Item[]>> }
  const all = [...(Items ?? []), ...Object.values(Responses ?? {}).flat()]
  return all.filter(({ body }) => body !== undefined).map(keyOf)
}

/** Joins an item's partition key and sort key into one string. */
export function keyOf(item: Item | undefined): string {
  return `${item?.pk?.S}\0${item?.sk?.S}`
}
