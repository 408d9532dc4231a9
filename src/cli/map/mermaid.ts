import type { EventMap, Receiver } from '../../ops/map/who-gets.ts'
import { routingText, WITHOUT_HANDLER } from './render-map.ts'

/** Renders the event map as a Mermaid flowchart. A dotted arrow marks a missing or unknown route. */
export function toMermaid(map: EventMap): string {
  const ids = new Map<string, string>()
  const nodes: string[] = []
  const inConsumer = new Map<string, string[]>()
  const arrows = new Set<string>()

  /**
   * Adds a node if it is new, and returns its id. Ids are numbered, because a user's name could be a Mermaid keyword
   * such as `end`.
   */
  const node = (shape: string, consumer?: string): string => {
    const key = JSON.stringify([shape, consumer])
    const id = ids.get(key) ?? `n${ids.size + 1}`
    if (ids.has(key)) return id

    ids.set(key, id)
    if (consumer === undefined) nodes.push(id + shape)
    else inConsumer.set(consumer, [...(inConsumer.get(consumer) ?? []), id + shape])
    return id
  }

  /** Two consumers can have a handler with one name, so `consumer` says which one is meant. */
  const handler = (name: string, consumer?: string): string => {
    const owners = map.consumers.filter(({ handlers }) => handlers.some((one) => one.name === name))
    return node(`["${label(name)}"]`, (owners.find((one) => one.name === consumer) ?? owners[0])?.name)
  }

  const link = (from: string, receiver: Receiver): void => {
    const { name, status, handlers, routes } = receiver
    const without = WITHOUT_HANDLER[status]
    const consumer = status === 'destination' ? undefined : name
    const targets =
      without === undefined
        ? handlers.map((one) => handler(one, name))
        : [node(`[/"${label(name)}: ${without}"/]`, consumer)]

    const isSure = status === 'worker' || (routes.length > 0 && status !== 'indirect')
    const text = isRoutedByTypeOnly(map, receiver) ? '' : `|"${label(routingText(map, receiver))}"|`
    for (const to of targets) arrows.add(`${from} ${isSure ? '-->' : '-.->'}${text} ${to}`)
  }

  for (const { type, receivers, writtenBy } of map.types) {
    const id = node(`(["${label(type)}"])`)
    for (const writer of writtenBy) arrows.add(`${handler(writer)} -->|"writes"| ${id}`)
    for (const receiver of receivers) link(id, receiver)
  }
  for (const receiver of map.otherTypes) link(node('(["(any other type)"])'), receiver)

  const subgraphs = [...inConsumer].flatMap(([name, own], n) => [
    `subgraph c${n + 1}["${label(name)}"]`,
    ...own.map((line) => `  ${line}`),
    'end',
  ])
  return ['flowchart LR', ...[...nodes, ...subgraphs, ...arrows].map((line) => `  ${line}`)].join('\n')
}

/** The defaults of Mermaid's `maxEdges` and `maxTextSize`. A chart cannot raise them itself. */
const MAX_ARROWS = 500
const MAX_CHARACTERS = 50_000

/** Returns a warning with advice if the chart exceeds Mermaid's size limits. */
export function describeLargeChart(chart: string): string | undefined {
  const arrows = chart.match(/^ {2}n\d+ -/gm)?.length ?? 0
  if (arrows <= MAX_ARROWS && chart.length <= MAX_CHARACTERS) return undefined
  return `The chart has ${arrows} arrows and ${chart.length} characters. Mermaid refuses more than ${MAX_ARROWS} arrows or ${MAX_CHARACTERS} characters. Select fewer types with --type, or raise maxEdges and maxTextSize in Mermaid's configuration.`
}

/**
 * Escapes a label, because Mermaid parses even quoted labels as Markdown and HTML. Letters and digits are kept, and so
 * is a space, `.`, `-` or `/` between them. Every other character becomes an entity code such as `#34;`.
 *
 * `www.` and `direction ` are escaped too, because Mermaid would read them as a link and a statement.
 */
function label(text: string): string {
  const unsafe = /[^\p{L}\p{N} ./-]|(?<![\p{L}\p{N}])[ ./-]|[ ./-](?![\p{L}\p{N}])|(?<=www)\.|(?<=direction) /giu
  return text.replace(unsafe, (character) => `#${character.codePointAt(0)};`)
}

/**
 * Whether the routes to this consumer or destination (the receiver) filter by event type but not by source. This is the
 * usual case, so the arrow gets no label.
 */
function isRoutedByTypeOnly(map: EventMap, { status, routes }: Receiver): boolean {
  if (status === 'worker' || status === 'route-unknown' || status === 'indirect') return false
  const own = routes.flatMap((n) => map.routes?.[n] ?? [])
  return own.some(({ source }) => source === undefined) && own.some(({ type }) => type !== undefined)
}
