import { MESSAGE, transactionCanceled, transactionConflict } from './aws-errors.ts'
import { oneOf, type Random } from './decide-fault.ts'
import type { Answer, AwsRequest, Json } from './proxy.ts'

/** A request of which only a part is applied or answered. */
export type PartialAnswer = {
  /** The kind of fault, to be counted. */
  readonly kind: string
  /** Sent to the engine instead of the request. Undefined: nothing is sent. */
  readonly forwarded?: Json | undefined
  /** Creates the whole answer from that of the engine. */
  readonly merge: (answer: Json) => Json
}
export type Refusal = { readonly kind: string; readonly refused: Answer }

/** How this request is answered in part. */
export function decidePartial(request: AwsRequest, random: Random): PartialAnswer | Refusal {
  const { operation } = request
  const input = request.input()
  switch (operation) {
    case 'SendMessageBatch':
    case 'DeleteMessageBatch':
    case 'ChangeMessageVisibilityBatch':
    case 'BatchExecuteStatement':
      return failSome(
        request,
        someOf(membersOf(request).length, random, () => injectedFailure(operation, random)),
      )
    case 'ReceiveMessage': {
      const max = Number(input['MaxNumberOfMessages'] ?? 1)
      const forwarded = { ...input, MaxNumberOfMessages: 1 + Math.floor(random() * max) }
      return { kind: 'fewer received', forwarded, merge: (answer) => answer }
    }
    case 'BatchGetItem':
      return unprocessedKeys(input, random)
    case 'Query':
      return cutPage(input, random())
    case 'TransactWriteItems':
    case 'TransactGetItems': {
      const reasons = ['TransactionConflict', 'ThrottlingError', 'ProvisionedThroughputExceeded'] as const
      const actions = (input['TransactItems'] as readonly unknown[]).length
      const codes = someOf(actions, random, () => oneOf(random, reasons)).map((code) => code ?? 'None')
      return { kind: 'transaction canceled', refused: transactionCanceled(codes) }
    }
    default:
      return { kind: 'transaction conflict', refused: transactionConflict() }
  }
}

/** Returns a list in which at least one element has a value, and most others are undefined. */
function someOf<Value>(count: number, random: Random, value: () => Value): (Value | undefined)[] {
  const first = Math.floor(random() * count)
  return Array.from({ length: count }, (_, n) => (n === first || random() < 0.3 ? value() : undefined))
}

/**
 * What happens to one entry or statement: whether it is applied, and its error. SQS may also leave it out of the
 * answer.
 */
export type InjectedResult = { readonly applied: boolean; readonly code?: string }

function injectedFailure(operation: string, random: Random): InjectedResult {
  // Only after a server error, a statement may have been applied or not.
  if (operation === 'BatchExecuteStatement') {
    const codes = [
      'ThrottlingError',
      'TransactionConflict',
      'ProvisionedThroughputExceeded',
      'RequestLimitExceeded',
    ] as const
    return random() < 0.4
      ? { applied: random() < 0.7, code: 'InternalServerError' }
      : { applied: false, code: oneOf(random, codes) }
  }
  const code = oneOf(random, ['ServiceUnavailable', 'InternalError', 'RequestThrottled'])
  return oneOf<InjectedResult>(random, [
    { applied: false, code },
    { applied: false, code },
    { applied: true, code },
    { applied: false },
    { applied: true },
  ])
}

type Member = { readonly Id?: string; readonly MessageGroupId?: string }

export function membersOf({ input }: Pick<AwsRequest, 'input'>): readonly Member[] {
  return (input()['Entries'] ?? input()['Statements'] ?? []) as readonly Member[]
}

/** Lets some entries or statements of a batch fail. An entry without an injected result is left to the engine. */
export function failSome(request: AwsRequest, injectedResults: readonly (InjectedResult | undefined)[]): PartialAnswer {
  const all = membersOf(request)
  const applied = all.filter((_, n) => injectedResults[n]?.applied !== false)
  const list = request.operation === 'BatchExecuteStatement' ? 'Statements' : 'Entries'
  const kind = `partial ${request.operation}`
  const forwarded = applied.length === 0 ? undefined : { ...request.input(), [list]: applied }
  if (list === 'Entries') {
    const failures = all.flatMap(({ Id }, n) => {
      const Code = injectedResults[n]?.code
      return Code === undefined ? [] : [{ Id, Code, Message: MESSAGE, SenderFault: false }]
    })
    const kept = (entries: unknown): Member[] =>
      ((entries ?? []) as Member[]).filter(
        ({ Id }) => injectedResults[all.findIndex((one) => one.Id === Id)] === undefined,
      )
    const merge = ({ Successful, Failed }: Json) => {
      return { Successful: kept(Successful), Failed: [...kept(Failed), ...failures] }
    }
    return { kind, forwarded, merge }
  }
  const merge = ({ Responses = [] }: Json) => {
    const answers = (Responses as readonly object[]).values()
    const answerOf = (injectedResult: InjectedResult | undefined) => {
      const answer = injectedResult?.applied === false ? undefined : answers.next().value
      return injectedResult === undefined ? answer : { Error: { Code: injectedResult.code, Message: MESSAGE } }
    }
    return { Responses: all.map((_, n) => answerOf(injectedResults[n])) }
  }
  return { kind, forwarded, merge }
}

type Item = Readonly<Record<string, unknown>>

/** Leaves some keys unread, as after throttling or over 16 MB. */
function unprocessedKeys(input: Json, random: Random): PartialAnswer {
  const tables = Object.entries(input['RequestItems'] as Record<string, { readonly Keys: readonly Item[] }>)
  const chances = tables.map(([, { Keys }]) => someOf(Keys.length, random, () => true))
  const part = (isLeft: boolean): Json =>
    Object.fromEntries(
      tables.flatMap(([table, request], n) => {
        const Keys = request.Keys.filter((_, k) => (chances[n]?.[k] ?? false) === isLeft)
        return Keys.length === 0 ? [] : [[table, { ...request, Keys }]]
      }),
    )
  const isAnyRead = Object.keys(part(false)).length > 0
  return {
    kind: 'unprocessed keys',
    forwarded: isAnyRead ? { ...input, RequestItems: part(false) } : undefined,
    merge: (answer) => ({ Responses: {}, ...answer, UnprocessedKeys: part(true) }),
  }
}

/** Ends a page early, as DynamoDB may do. The answer has the key where the next page starts. */
export function cutPage(input: Json, chance: number): PartialAnswer {
  const keys = input['IndexName'] === undefined ? ['pk', 'sk'] : ['pk', 'sk', 'shard', 'due']
  const merge = (answer: Json): Json => {
    const { length } = (answer['Items'] ?? []) as readonly Item[]
    return pageOf(answer, 1 + Math.floor(chance * length), keys)
  }
  return { kind: 'page cut', forwarded: input, merge }
}

/** Returns the first items of a page, or the whole page if the key of the last one is not known. */
export function pageOf(answer: Json, count: number, keys: readonly string[], known: Item = {}): Json {
  const all = (answer['Items'] ?? []) as readonly Item[]
  const Items = all.slice(0, count)
  const last: Item = { ...Items.at(-1), ...known }
  const isWhole = Items.length === all.length && answer['LastEvaluatedKey'] === undefined
  if (isWhole || Items.length === 0 || keys.some((name) => last[name] === undefined)) return answer
  const LastEvaluatedKey = Object.fromEntries(keys.map((name) => [name, last[name]]))
  return { ...answer, Items, Count: Items.length, ScannedCount: Items.length, LastEvaluatedKey }
}
