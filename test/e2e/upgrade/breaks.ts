/**
 * What worked with the last release, and does not with this version. Each entry has an upgrade step in CHANGELOG.md.
 * The tests fail for a break that is missing here, and for an entry that breaks nothing. A release empties the lists.
 */
export const BREAKS: Readonly<Record<'types' | 'commands' | 'json' | 'samples' | 'examples', readonly string[]>> = {
  /** Documented names and types, as `compareTypes` words them. */
  types: [
    'ChainEvent.state cannot be "waiting"',
    'CommitOutcome.tooLate is gone',
    'CommitResult.tooLate is gone',
    'DeadItem.state cannot be "done"',
    'DeadLetters.items.state cannot be "done"',
    'EnqueuedEvent.state cannot be "waiting"',
    'Finding.fix.attribute is gone',
    'Finding.fix.kind cannot be "time-to-live"',
    'Finding.fix.table is gone',
    'ForgetReport.related.state cannot be "waiting"',
    'HeldGroup.state cannot be "done"',
    'ListOptions.state cannot be "waiting"',
    'ListedEvent.because cannot be "waiting"',
    'NamedEvent.state cannot be "waiting"',
    'Outbox.collect().tooLate is gone',
    'OutboxStatus.waiting is gone',
    'PausableHold.state cannot be "done"',
    'RedriveOutcome.state cannot be "done"',
    'ReplaySummary.leftBecause.waiting is gone',
    'Retry.state cannot be "done"',
    'RowSummary.state cannot be "waiting"',
    'TransactResult.tooLate is gone',
  ],
  /** Commands and flags. */
  commands: [],
  /** Fields of the CLI's `--json` output, and exit codes. */
  json: ['status .waiting.capped: boolean', 'status .waiting.count: number'],
  /** The release's tests of its manual's samples that fail with this version. */
  samples: ['testing: a key is free again after `advanceTime` by 8 days, with the group undefined'],
  /** The tests of the release's examples that fail with this version, and their compiler errors. */
  examples: [],
}

export const ANNOUNCE =
  'Undo the break, or give its upgrade step in CHANGELOG.md and add it to test/e2e/upgrade/breaks.ts'
