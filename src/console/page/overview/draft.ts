import type { ApiResponses } from '../../views/api.ts'

/** The form fields that can be prefilled from an earlier event. */
export type Draft = Readonly<Record<'type' | 'source' | 'group' | 'data', string>>

/** Builds the form's initial values from an `earlier` event. `source` is the fallback if there is no such event. */
export function draftOf(type: string, earlier: ApiResponses['last-event'], source = 'app'): Draft {
  const { group = '', data = {} } = earlier
  return { type, source: earlier.source ?? source, group, data: JSON.stringify(data, undefined, 2) }
}

/**
 * Returns the names of the form fields that prefilling must not overwrite, if the user has edited them: those that are
 * not empty, and whose value does not come from one of the earlier prefills in `replaceable`.
 */
export function typedFields(current: Draft, replaceable: readonly Draft[]): readonly (keyof Draft)[] {
  return (['source', 'group', 'data'] as const).filter(
    (name) => current[name] !== '' && replaceable.every((draft) => draft[name] !== current[name]),
  )
}
