/**
 * What worked with the last release, and does not with this version. Each entry has an upgrade step in CHANGELOG.md.
 * The tests fail for a break that is missing here, and for an entry that breaks nothing. A release empties the lists.
 */
export const BREAKS: Readonly<Record<'types' | 'commands' | 'json' | 'samples' | 'examples', readonly string[]>> = {
  /** Documented names and types, as `compareTypes` words them. */
  types: [],
  /** Commands and flags. */
  commands: [],
  /** Fields of the CLI's `--json` output, and exit codes. */
  json: [],
  /** The release's tests of its manual's samples that fail with this version. */
  samples: [],
  /** The tests of the release's examples that fail with this version, and their compiler errors. */
  examples: [],
}

export const ANNOUNCE =
  'Undo the break, or give its upgrade step in CHANGELOG.md and add it to test/e2e/upgrade/breaks.ts'
