/** A warning of a replay. It has a `kind` if the CLI's report treats it differently from the others. */
export type ReplayWarning = {
  /** `refusal`: without `dryRun`, the replay would throw. `with-events`: the operator must decide on that option now. */
  readonly kind?: 'refusal' | 'with-events'
  readonly text: string
}

export function plainWarnings(texts: readonly string[] = []): readonly ReplayWarning[] {
  return texts.map((text) => ({ text }))
}
