import type { Answers } from '../../views/api.ts'

/** The fields of the form that an earlier event can fill. */
export type Draft = Readonly<Record<'type' | 'source' | 'group' | 'data', string>>

/** A start for an event of this type, from an `earlier` one. `source` is used if there is none. */
export function draftOf(type: string, earlier: Answers['last-event'], source = 'app'): Draft {
  const { group = '', data = {} } = earlier
  return { type, source: earlier.source ?? source, group, data: JSON.stringify(data, undefined, 2) }
}

/** The fields that the user has typed: they are not empty, and have none of the values that may be replaced. */
export function typedFields(current: Draft, replaceable: readonly Draft[]): readonly (keyof Draft)[] {
  return (['source', 'group', 'data'] as const).filter(
    (name) => current[name] !== '' && replaceable.every((draft) => draft[name] !== current[name]),
  )
}
