import { type ConsumerOutline, emittedTypes, outlineOf } from '../deployment/declaration.ts'
import { type Facts, findGaps, type KnownTable, type OwnParts } from '../deployment/gaps.ts'
import type { Handler } from '../handler/handler.ts'
import type { Committed, Reporter } from '../handler/local-report.ts'

/** Collects what `dev` or the test kit learns about a program, and says each of its gaps once. */
export type GapWatch = {
  /** Takes all consumers at once, so that one line can name them all. */
  readonly setConsumers: (outlines: readonly ConsumerOutline[]) => void
  /** Notes that the kit gives this consumer its ledger and outbox. */
  readonly replaceParts: (outline: ConsumerOutline, own: OwnParts) => void
  readonly addUnhandled: (type: string) => void
  /** Returns what takes the reports of one function. `variables`: those with a table's name that only `dev` sets. */
  readonly reporter: (variables?: Variables) => Reporter
  /** The same for a handler that runs without its consumer. */
  readonly reporterOf: (handler: Handler) => Reporter
}

type Variables = Readonly<Record<string, string>>

/** A handler may build its types from data. Its line lists only the first ones. */
const MAX_NAMES = 20

export function createGapWatch(tool: 'dev' | 'kit', say: (line: string) => void): GapWatch {
  const said = new Set<string>()
  const seen = new Map<string, Set<string>>()
  let known: readonly ConsumerOutline[] = []

  const check = (facts: Omit<Facts, 'tool'>): void => {
    for (const { text } of findGaps({ tool, ...facts })) {
      if (!said.has(text)) say(text)
      said.add(text)
    }
  }
  /** Adds names under a key, and returns all that it has, the oldest first. */
  const collect = (key: readonly unknown[], names: readonly string[]): string[] => {
    const all = seen.get(JSON.stringify(key)) ?? new Set<string>()
    for (const name of names) if (all.size < MAX_NAMES) all.add(name)
    seen.set(JSON.stringify(key), all)
    return [...all]
  }

  const setConsumers: GapWatch['setConsumers'] = (outlines) => {
    known = outlines.toSorted((a, b) => a.name.localeCompare(b.name))
    check({ consumers: known.map((outline) => ({ name: outline.name, outline, ledger: outline.name })) })
  }

  const checkEvents = ({ handlers }: ConsumerOutline, handler: string, { events, cancels }: Committed): void => {
    const declared = emittedTypes(handlers.filter(({ name }) => name === handler.split('/').at(-1)))
    const missing = events.map(({ type }) => type).filter((type) => !declared?.includes(type))
    const types = collect(['types', handler, declared], missing).sort()
    const isGranted = emittedTypes(handlers) !== undefined
    check({ commits: [{ handler, declared, isGranted, types, cancels: cancels.length > 0 }] })
  }

  /** The handlers of a consumer have one role. So a table is named again only if they need another action on it. */
  const tablesOf = (consumer: string, user: string, { items }: Committed, variables: Variables): KnownTable[] => {
    const uses = items.flatMap((item) => Object.entries(item)).filter(([, action]) => action?.TableName)
    return Array.from(
      Map.groupBy(uses, ([, action]) => String(action.TableName)),
      ([name, own]) => {
        const [handler = user] = collect(['users', consumer, name], [user])
        const actions = collect(
          ['actions', consumer, name],
          own.map(([action]) => action),
        ).sort()
        return { name, handler, actions, variable: Object.keys(variables).find((one) => variables[one] === name) }
      },
    )
  }

  return {
    setConsumers,
    replaceParts: (outline, own) => check({ consumers: [{ name: outline.name, outline, ...own }] }),
    addUnhandled: (type) => check({ unhandled: [type] }),
    reporter: (variables = {}) => {
      const outlines = new Map<string | undefined, ConsumerOutline>()
      return (report) => {
        if ('outline' in report) {
          const { outline } = report
          outlines.set(outline.name, outline)
          // The kit learns of a function in `startConsumer` only when it runs.
          if (tool === 'kit' && !known.some(({ name }) => name === outline.name)) setConsumers([...known, outline])
        }
        const outline = 'sent' in report && outlines.get(report.handler.split('/')[0])
        if (!outline) return
        checkEvents(outline, report.handler, report.sent)
        if (tool === 'dev') check({ tables: tablesOf(outline.name, report.handler, report.sent, variables) })
      }
    },
    reporterOf: (handler) => (report) => {
      if (!('sent' in report)) return
      const alone = outlineOf({ name: '', handlers: [handler] })
      const isSame = (other: object): boolean => JSON.stringify(other) === JSON.stringify(alone.handlers[0])
      const owner = known.find(({ handlers }) => handlers.some(isSame))
      checkEvents(owner ?? alone, owner ? `${owner.name}/${handler.name}` : handler.name, report.sent)
    },
  }
}
