export const TYPES = ['t', 'u'] as const
export type Type = (typeof TYPES)[number]

/** One thing that the app does for each event of a type. It keeps its name, a letter, whichever handler does it. */
export type Work = { readonly name: string; readonly type: Type }

/** A handler. Its name, such as `ab3`, says which work it does, and never stands for other work. */
export type Doer = { readonly name: string; readonly works: readonly Work[] }

/** The code of one function and its queue, or of the worker. */
export type Part = { readonly doers: readonly Doer[]; readonly isEnabled: boolean }

/** What is deployed. All parts are namesakes: they have the name `consumer`, and one ledger. */
export type Version = { readonly consumer: string; readonly parts: readonly Part[] }

export type Edit = {
  /** `replace` puts new work in the place of a handler. */
  readonly kind: 'add' | 'remove' | 'replace' | 'rename' | 'split' | 'merge'
  /** Selects the handler, or the part that gets a new one. */
  readonly nth: number
  /** The types of a new handler's works. */
  readonly types: readonly Type[]
}

/** Handlers, under the names that the commands use. */
export type Handlers = ReadonlyMap<string, Doer>

export function doersOf({ consumer, parts }: Version): Handlers {
  return new Map(parts.flatMap(({ doers }) => doers).map((doer) => [`${consumer}/${doer.name}`, doer]))
}

export function worksOf(version: Version): readonly Work[] {
  return [...doersOf(version).values()].flatMap(({ works }) => works)
}

/** The handlers of `version` that `other` lacks. */
export function onlyIn(version: Version, other: Version): Handlers {
  return new Map([...doersOf(version)].filter(([name]) => !doersOf(other).has(name)))
}

export function describeVersion({ consumer, parts }: Version): string {
  const doerText = ({ name, works }: Doer): string => `${name}:${works.map(({ type }) => type).join('')}`
  const partText = ({ doers, isEnabled }: Part): string =>
    `{ ${doers.map(doerText).join(', ')} }${isEnabled ? '' : ' disabled'}`
  return `${consumer} ${parts.map(partText).join(' ')}`
}

export type Editor = ReturnType<typeof createEditor>

/**
 * Writes the versions of one history. Each handler that an edit makes gets a name that was never used. The guarantees
 * ask for that, because they do not cover work that moves between two names that have run side by side.
 */
export function createEditor() {
  let names = 0
  let works = 0
  const doerOf = (own: readonly Work[]): Doer => ({ name: own.map(({ name }) => name).join('') + ++names, works: own })
  const create = (types: readonly Type[]): Doer =>
    doerOf(types.map((type) => ({ name: String.fromCharCode(97 + works++), type })))

  /** Returns the handlers that go, and those that come. Both are empty if the part has no handler that fits. */
  const plan = ({ kind, nth, types }: Edit, free: readonly Doer[]): { gone: Doer[]; added: Doer[] } => {
    if (kind === 'add') return { gone: [], added: [create(types)] }

    const fitting = free.filter((doer) => kind !== 'split' || doer.works.length > 1)
    const [one, other] = [0, 1].map((step) => fitting[(nth + step) % fitting.length])
    if (one === undefined || other === undefined) return { gone: [], added: [] }
    if (kind === 'replace') return { gone: [one], added: [create(types)] }
    if (kind === 'rename') return { gone: [one], added: [doerOf(one.works)] }
    if (kind === 'split') return { gone: [one], added: [doerOf(one.works.slice(0, 1)), doerOf(one.works.slice(1))] }
    if (one === other) return { gone: [], added: [] }
    if (kind === 'remove') return { gone: [one], added: [] }
    return { gone: [one, other], added: [doerOf([...one.works, ...other.works])] }
  }

  return {
    first: (handlers: readonly (readonly Type[])[]): Version => ({
      consumer: 'shop',
      parts: [{ doers: handlers.map(create), isEnabled: true }],
    }),
    renameConsumer: (version: Version): Version => ({ ...version, consumer: `shop${++names}` }),
    /** Applies the edits to one part, each to other handlers. `made` has the kinds of those that were possible. */
    edit: (version: Version, at: number, edits: readonly Edit[]): { version: Version; made: Edit['kind'][] } => {
      let free = version.parts[at]?.doers ?? []
      const fresh: Doer[] = []
      const made: Edit['kind'][] = []
      for (const edit of edits) {
        const { gone, added } = plan(edit, free)
        free = free.filter((doer) => !gone.includes(doer))
        fresh.push(...added)
        if (gone.length + added.length > 0) made.push(edit.kind)
      }
      const parts = version.parts.with(at, { doers: [...free, ...fresh], isEnabled: true })
      return { version: { ...version, parts }, made }
    },
  }
}
