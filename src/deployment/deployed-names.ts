import { isText } from '../base/options.ts'
import { type DeclaredTimeLimit, isHandlerList, isTimeLimit } from './declaration.ts'
import { type DeclaredTypes, isDeclaredTypes } from './declared-types.ts'

/** The constructs write the names of what they have created to parameters under this path, one for each construct. */
export const SYSTEMS_PATH = '/dynamodb-outbox/'

/** What an outbox writes about itself, as JSON. The parameter is `/dynamodb-outbox/<stack>/<path of the construct>`. */
export type OutboxParameter = {
  readonly kind: 'outbox'
  readonly outboxTable: string
  readonly relay: string
  readonly sweeper: string
  /** URLs of the queues that it sends to. */
  readonly queues?: readonly string[]
}

/** What a consumer writes about itself. Without `outboxTable`, its handlers write no events. */
export type ConsumerParameter = ConsumerNames & {
  readonly kind: 'consumer'
  /** Name of the function that runs its handlers. It is always text, because released commands drop the consumer otherwise. */
  readonly handler: string
  /** Another tool deploys the function, so `handler` is only a placeholder. */
  readonly ownFunction?: true
  readonly timeLimit?: DeclaredTimeLimit
  readonly emits?: DeclaredTypes
  readonly outboxTable?: string
}

/** What a consumer's parameter says if another tool deploys its function. */
export const OWN_FUNCTION = { handler: 'deployed-by-another-tool', ownFunction: true } as const

type ConsumerNames = {
  readonly name: string
  readonly ledgerTable: string
  readonly queueUrl: string
  readonly deadLetterQueueUrl: string
  /** All its handlers, such as `shipping/ship`. Only if the construct has `consumer`. */
  readonly handlers?: readonly string[]
  readonly takes?: DeclaredTypes
  readonly takesHash?: string
  readonly decodeFirst?: boolean
}

/** One outbox with its consumers. If the account has no outbox, only the consumers. */
export type DeployedOutbox = {
  /** `<stack>/<path of the construct>`: unique in an account and Region. */
  readonly name: string
  readonly outboxTable?: string
  readonly relay?: string
  readonly sweeper?: string
  readonly consumers: readonly (ConsumerNames & {
    readonly handler?: string
    /** Another tool deploys its function. Only the mappings of its queue know the name. */
    readonly ownFunction?: true
    /** The longest `timeoutSeconds` of its handlers. */
    readonly timeLimit?: DeclaredTimeLimit
    readonly emits?: DeclaredTypes
    /** Set if it may belong to another outbox of the account instead: its `<stack>/<path of the construct>`. */
    readonly untied?: string
  })[]
}

export type Parameter = { readonly name: string; readonly value: string }

type ReadParameter<Content> = { readonly path: string; readonly content: Content }

/**
 * Groups the parameters by outbox. An outbox gets all consumers of the account, in any stack, except those that belong
 * to another outbox. Never throws: a value that cannot be read is left out.
 */
export function readDeployedOutboxes(parameters: readonly Parameter[]): readonly DeployedOutbox[] {
  const outboxes: ReadParameter<OutboxParameter>[] = []
  const consumers: ReadParameter<ConsumerParameter>[] = []
  for (const { name, value } of parameters) {
    const path = name.slice(SYSTEMS_PATH.length)
    const content = parse(value)
    if (content?.kind === 'outbox') outboxes.push({ path, content })
    if (content?.kind === 'consumer') consumers.push({ path, content })
  }
  if (outboxes.length === 0 && consumers.length > 0)
    return [{ name: 'consumers', consumers: consumers.map(({ content }) => namesOf(content)) }]
  return outboxes.map((outbox) => {
    const { outboxTable, relay, sweeper } = outbox.content
    const mine = consumers.flatMap((consumer) => {
      const { owners, isTied } = ownersOf(consumer, outboxes)
      return owners.includes(outbox)
        ? [{ ...namesOf(consumer.content), ...(!isTied && { untied: consumer.path }) }]
        : []
    })
    return { name: outbox.path, outboxTable, relay, sweeper, consumers: mine }
  })
}

/**
 * The outboxes that send to the queue of a consumer. There may be none, for example if an event bus is between them.
 * Then the outbox in which its handlers write events, or if they write none, the outboxes of its stack. Otherwise it can
 * be any outbox. `isTied` is false if the consumer may belong to only one of `owners`, and nothing says to which.
 */
function ownersOf(
  { path, content }: ReadParameter<ConsumerParameter>,
  outboxes: readonly ReadParameter<OutboxParameter>[],
): { readonly owners: readonly ReadParameter<OutboxParameter>[]; readonly isTied: boolean } {
  const senders = outboxes.filter((outbox) => outbox.content.queues?.includes(content.queueUrl))
  if (senders.length > 0) return { owners: senders, isTied: true }
  const near = outboxes.filter((outbox) =>
    content.outboxTable === undefined
      ? stackOf(outbox.path) === stackOf(path)
      : outbox.content.outboxTable === content.outboxTable,
  )
  const owners = near.length > 0 ? near : outboxes
  return { owners, isTied: owners.length === 1 }
}

/** The URLs of the queues that an outbox sends to. */
export function queuesOf(parameters: readonly Parameter[], outbox: DeployedOutbox): readonly string[] {
  const content = parse(parameters.find(({ name }) => name === SYSTEMS_PATH + outbox.name)?.value ?? '')
  return content?.kind === 'outbox' ? (content.queues ?? []) : []
}

function namesOf(content: ConsumerParameter): DeployedOutbox['consumers'][number] {
  const { handler, ownFunction, timeLimit, emits } = content
  return {
    ...operatedNames(content),
    ...(ownFunction === true ? { ownFunction } : { handler }),
    ...(isTimeLimit(timeLimit) && { timeLimit }),
    ...(isDeclaredTypes(emits) && { emits }),
  }
}

/** What the operations need of a consumer. The rest is for `doctor` and the console. */
export function operatedNames({
  name,
  ledgerTable,
  queueUrl,
  deadLetterQueueUrl,
  handlers,
  takes,
  takesHash,
  decodeFirst,
}: ConsumerNames): ConsumerNames {
  const declared = {
    ...(isDeclaredTypes(takes) && { takes }),
    ...(isText(takesHash) && { takesHash }),
    ...(decodeFirst === true && { decodeFirst }),
  }
  // A list that cannot be read must not hide the consumer.
  return { name, ledgerTable, queueUrl, deadLetterQueueUrl, ...(isHandlerList(handlers) && { handlers, ...declared }) }
}

function stackOf(path: string): string {
  return path.split('/', 1)[0] ?? ''
}

const TEXTS = {
  outbox: ['outboxTable', 'relay', 'sweeper'],
  consumer: ['name', 'ledgerTable', 'queueUrl', 'deadLetterQueueUrl', 'handler'],
} as const

function parse(text: string): OutboxParameter | ConsumerParameter | undefined {
  let value: unknown
  try {
    value = JSON.parse(text)
  } catch {
    return undefined
  }
  const { kind, ...rest } = (value ?? {}) as Record<string, unknown>
  if (kind !== 'outbox' && kind !== 'consumer') return undefined
  return TEXTS[kind].every((name) => typeof rest[name] === 'string')
    ? (value as OutboxParameter | ConsumerParameter)
    : undefined
}
