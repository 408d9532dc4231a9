import { isDeepStrictEqual } from 'node:util'
import { isOutboxError, OutboxError } from '../../base/errors.ts'
import { checkMatchedNames } from '../../base/matched-name.ts'
import { isObject, isText, omitUndefined } from '../../base/members.ts'
import { checkOptions, invalidSetting } from '../../base/options.ts'
import type { RouteFilter } from '../../deployment/declaration.ts'
import type { DestinationSetting } from '../../deployment/settings.ts'
import { type MappedAttribute, readAttributeMapping } from '../../event/attribute-mapping.ts'
import { checkDestinationName } from '../destinations.ts'
import { createBusEntryBuilder } from './event-bridge-entry.ts'
import { createSnsEntryBuilder } from './sns-entry.ts'
import { createSqsEntryBuilder } from './sqs-publisher.ts'

/*
 * Reads the routes that a user writes once, for `template --routes` and for the test kit. They have the form of
 * `OUTBOX_ROUTES`, but no addresses. One invalid destination stops the whole relay at its start, so each format is
 * checked here by the publisher's own code.
 */

// The strings have no literal types, so that imported JSON fits.
/**
 * A route as in the file of `template --routes`: `{ source?, type?, to: [{ kind, name, ...format }] }`.
 * @opaque
 */
export type WrittenRoute = {
  readonly source?: string | readonly string[] | undefined
  readonly type?: string | readonly string[] | undefined
  readonly to: WrittenDestination | readonly WrittenDestination[]
}

type WrittenDestination = {
  readonly kind: string
  readonly name: string
  readonly body?: string | undefined
  readonly subject?: string | undefined
  readonly attributes?: object | string | undefined
  readonly detail?: string | undefined
}

/**
 * For each kind: the setting that holds its address in `OUTBOX_ROUTES`, how the name of its CloudFormation parameter
 * ends, and the options of its format.
 */
export const KINDS = {
  sqs: {
    address: 'queueUrl',
    parameter: 'QueueUrl',
    options: { body: true, attributes: true },
    check: (format: object) => createSqsEntryBuilder(format, false),
  },
  'sns-topic': {
    address: 'topicArn',
    parameter: 'TopicArn',
    options: { body: true, subject: true, attributes: true },
    check: (format: object) => createSnsEntryBuilder(format, false),
  },
  'event-bus': { address: 'busName', parameter: 'BusArn', options: { detail: true }, check: createBusEntryBuilder },
} as const

export type Kind = keyof typeof KINDS

/** The setting of a destination, without its address. */
export type NamedDestination = DestinationSetting & { readonly kind: Kind }

export type CheckedRoutes = {
  /** All routes to one name share one object. The relay would take two spellings for two destinations. */
  readonly routes: readonly (RouteFilter & { readonly to: readonly NamedDestination[] })[]
  readonly destinations: readonly NamedDestination[]
}

export const NO_ROUTES: CheckedRoutes = { routes: [], destinations: [] }

const ROUTE = { source: true, type: true, to: true } satisfies Record<keyof WrittenRoute, true>
const EXAMPLE = '[{ "type": "order.placed", "to": [{ "kind": "sns-topic", "name": "orders" }] }]'

/** Checks the routes, and converts them to settings. Throws `INVALID_SETTING` with a place that begins with `path`. */
export function readWrittenRoutes(path: string, written: unknown): CheckedRoutes {
  if (!Array.isArray(written)) throw invalidSetting(path, `must be a list of routes, such as ${EXAMPLE}`)

  const known: NamedDestination[] = []
  const routes = written.map((route: WrittenRoute, n) => {
    const place = `${path}[${n}]`
    checkOptions(place, route, ROUTE)
    const { source, type, to } = route
    checkNames(`${place}.source`, source)
    checkNames(`${place}.type`, type)
    if (!isObject(to))
      throw invalidSetting(`${place}.to`, 'must be a list of destinations. To send these events nowhere, write []')

    const destinations = [to].flat().map((one, m) => {
      const at = `${place}.to[${m}]`
      return register(at, readDestination(at, one), known)
    })
    return { ...omitUndefined({ source, type }), to: destinations }
  })

  if (known.length === 0) throw invalidSetting(path, `must have at least one destination, as in ${EXAMPLE}`)
  return { routes, destinations: known }
}

/** Returns the CloudFormation parameter with a destination's address: `VisitsTopicArn` for the topic `visits`. */
export function parameterOf({ kind, name }: Pick<NamedDestination, 'kind' | 'name'>): string {
  const words = name.match(/[A-Za-z0-9]+/g) ?? []
  return words.map((word) => word.charAt(0).toUpperCase() + word.slice(1)).join('') + KINDS[kind].parameter
}

function checkNames(path: string, names: unknown): void {
  const list = [names].flat()
  if (names === undefined) return
  if (list.length === 0 || !list.every(isText))
    throw invalidSetting(path, 'must be a name, or a list of at least one name. To take all, leave it out')
  checkMatchedNames(path, list)
  for (const name of list) checkLiteral(path, name)
}

/** Names are compared literally. So with these mistakes, a route would take no event, or `.fifo` would be missed. */
function checkLiteral(path: string, name: string): void {
  if (name !== name.trim()) throw invalidSetting(path, 'must not begin or end with a space')
  if (/\$\{.*\}/.test(name))
    throw invalidSetting(
      path,
      'must not contain a variable, because nothing replaces it. All stages use the same routes',
    )
}

function readDestination(path: string, written: WrittenDestination): NamedDestination {
  if (!isObject(written) || Array.isArray(written))
    throw invalidSetting(path, 'must be a destination, such as { "kind": "sqs", "name": "orders" }')
  const { kind: givenKind, name, ...format } = written
  const kind = checkKind(`${path}.kind`, givenKind)
  checkName(`${path}.name`, name)

  const address = Object.keys(format).find((option) => /^(queue|topic|(event)?bus)?(url|arn|name)?$/i.test(option))
  if (address !== undefined)
    throw invalidSetting(
      `${path}.${address}`,
      `must be left out, because each stage has its own address. Pass it to the stack as the parameter ${parameterOf({ kind, name })}`,
    )

  checkOptions(path, written, { kind: true, name: true, ...KINDS[kind].options })
  try {
    KINDS[kind].check(format as object)
  } catch (error) {
    // The message begins with the name of the option.
    throw isOutboxError(error) ? new OutboxError(error.code, `${path}.${error.message}`) : error
  }

  const { attributes, ...texts } = format
  const mapping = isObject(attributes) ? JSON.stringify(attributes) : attributes
  return { kind, name, ...omitUndefined({ ...texts, attributes: mapping }) } as NamedDestination
}

function checkKind(path: string, kind: unknown): Kind {
  if (typeof kind === 'string' && Object.hasOwn(KINDS, kind)) return kind as Kind
  throw invalidSetting(
    path,
    'must be "sqs", "sns-topic" or "event-bus". A V2 bus or a custom destination needs a CDK stack',
  )
}

function checkName(path: string, name: string): void {
  if (/^(arn|https?):/.test(name))
    throw invalidSetting(path, 'must be a short name, such as "orders". The address is a parameter of the stack')
  if (!isText(name) || !/[A-Za-z0-9]/.test(name))
    throw invalidSetting(path, 'must be a name with a letter from a to z or a digit, such as "orders"')
  if (/\p{C}/u.test(name)) throw invalidSetting(path, 'must not contain line breaks or other invisible characters')
  checkLiteral(path, name)
  checkDestinationName(path, name)
}

/** Adds a destination to `known`, or returns the known one with its name. */
function register(path: string, destination: NamedDestination, known: NamedDestination[]): NamedDestination {
  const namesake = known.find(({ name }) => name === destination.name)
  if (namesake !== undefined) {
    if (isDeepStrictEqual(meaningOf(namesake), meaningOf(destination))) return namesake
    throw invalidSetting(
      path,
      `has other settings than the first destination named "${destination.name}". Give both the same settings, or rename the one that is not deployed yet`,
    )
  }

  const parameter = parameterOf(destination)
  const clashing = known.find((other) => parameterOf(other) === parameter)
  if (clashing !== undefined)
    throw invalidSetting(
      `${path}.name`,
      `would share the parameter ${parameter} with "${clashing.name}". The names must differ in a letter or digit`,
    )

  known.push(destination)
  return destination
}

/** Returns a destination's settings with their defaults, and regardless of the order of its attributes. */
function meaningOf({ attributes, ...settings }: NamedDestination): readonly [object, ReadonlySet<MappedAttribute>] {
  const mapping = readAttributeMapping('attributes', settings.kind === 'sqs' ? 'SQS' : 'SNS', attributes)
  return [{ body: 'event', detail: 'event', ...settings }, new Set(mapping)]
}
