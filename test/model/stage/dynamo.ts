import type { AttributeValue, CreateTableInput, DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { createTableInput, LEDGER_TABLE } from '../../../src/table/definition.ts'
import { createFakeDynamo, type FakeDynamoOptions, type FakeTable } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { abortable } from '../../../src/testing/fake-client.ts'
import type { Process } from './process.ts'
import type { Wire } from './wire.ts'

export type Item = Readonly<Record<string, AttributeValue>>

export type ItemChange = {
  readonly before: Item | undefined
  readonly after: Item | undefined
  readonly at: number
  /** Who sent the request; undefined: nobody did. */
  readonly by: Process | undefined
}

export type Table = Omit<FakeTable, 'onChange'> & {
  readonly onChange: (listener: (change: ItemChange) => void) => void
  /** By the text that `keyOf` gives. */
  readonly at: (key: string) => Item | undefined
}

export type ModelDynamo = {
  readonly table: (name: string) => Table
  readonly createTable: (input: CreateTableInput) => void
  /** A client for one process: everything it sends goes over the wire. */
  readonly clientFor: (process: Process) => DynamoDBClient
}

export type ModelDynamoOptions = Required<Pick<FakeDynamoOptions, 'clock' | 'luck'>> & {
  readonly wire: Wire
  readonly region: string
  /** Told which rows a process was shown, by a read that it began then. */
  readonly onRead?: (process: Process, keys: readonly string[], begun: number) => void
  /** Told of a process that found, or may find, a row which a read did not show. */
  readonly onLook?: (process: Process) => void
  /** Told of a statement whose condition did not hold, with what stands there. */
  readonly onRefused?: (process: Process, item: Item) => void
  /** A line for the story; undefined: none. */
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

/** The fake DynamoDB with an outbox, a ledger and a table `data`, behind the wire. */
export function createModelDynamo(options: ModelDynamoOptions): ModelDynamo {
  const { clock, luck, wire, describe, region, onRead, onLook, onRefused } = options
  const fake = createFakeDynamo({ clock, luck })
  fake.createTable(createTableInput('data', LEDGER_TABLE))
  /** Whose request is carried out: all that it changes, it changes at once. */
  let author: Process | undefined
  let answers = 0

  const table = (name: string): Table => {
    const { onChange, ...rest } = fake.table(name)
    return {
      ...rest,
      onChange: (listener) => onChange((change) => listener({ ...change, by: author })),
      at: (key) => rest.get(...(key.split('\0') as [string, string])),
    }
  }
  const carryOut = async (process: Process, op: string, { input }: Command, partial?: (part: number) => number) => {
    author = process
    const answering = fake.execute(op, input, (part) => faultOf(partial?.(part) ?? 1))
    author = undefined
    const answer = await answering
    if (op !== 'BatchExecuteStatement') return answer
    const { Responses = [] } = answer as Answer
    for (const { Error: { Code = '', Item = undefined } = {} } of Responses)
      if (Code === 'ConditionalCheckFailed' && Item !== undefined) onRefused?.(process, Item)
    // Not every engine shows what stands there.
    const hides = ({ Error: error }: object & { Error?: object }) => error && luck('shows', ++answers) < 0.3
    return { Responses: Responses.map((one) => (hides(one) ? { Error: { ...one.Error, Item: undefined } } : one)) }
  }
  const clientFor = (process: Process): DynamoDBClient => {
    const send = async (command: Command, given?: { readonly abortSignal?: AbortSignal }): Promise<object> => {
      const op = command.constructor.name.replace(/Command$/, '')
      const begun = clock.now()
      // 64 shards a sweep, nearly all empty: their reads are no place where anything can go wrong in a new way.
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

/** One part of a batch fares badly by itself: it is not carried out, or it is and the answer says otherwise. */
function faultOf(luck: number) {
  if (luck < 0.3) return { code: luck < 0.2 ? 'ThrottlingError' : 'TransactionConflict' }
  return luck < 0.6 ? { code: 'InternalServerError', applied: true } : undefined
}

function keysIn(answer: object): string[] {
  const { Items, Responses } = answer as { Items?: readonly Item[]; Responses?: Readonly<Record<string, Item[]>> }
  const all = [...(Items ?? []), ...Object.values(Responses ?? {}).flat()]
  return all.filter(({ body }) => body !== undefined).map(keyOf)
}

/** Both tables' keys are `pk` and `sk`, of text. */
export function keyOf(item: Item | undefined): string {
  return `${item?.pk?.S}\0${item?.sk?.S}`
}
