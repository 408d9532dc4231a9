/**
 * What worked with the last release, and does not with this version. Each entry has an upgrade step in CHANGELOG.md.
 * The tests fail for a break that is missing here, and for an entry that breaks nothing. A release empties the lists.
 */
export const BREAKS: Readonly<Record<'types' | 'commands' | 'json' | 'samples' | 'examples', readonly string[]>> = {
  /** Documented names and types, as `compareTypes` words them. */
  types: [
    // Nothing reads it.
    'Deferral.pollMs is gone',
    // `pull` is `worker`.
    'DeliveryKind cannot be "pull"',
    'ListOptions.state cannot be "pull"',
    'OutboxOptions.delivery cannot be "pull"',
    'createOutbox(0).delivery cannot be "pull"',
    // A route takes no plain destination.
    'OutboxRoute.to.eventBus is gone',
    'OutboxRoute.to.name is gone',
    'OutboxRoute.to.queue is gone',
    // The third parameter is gone.
    'SqsDestination(2) cannot be undefined',
  ],
  /** Commands and flags. */
  commands: [],
  /** Fields of the CLI's `--json` output, and exit codes. */
  json: [
    // `life` is `round`, and `before` was always 0.
    'forget .planned.handlers[].life: number',
    'replay .before: number',
    'replay .life: number',
    'show .handlers[].life: number',
  ],
  /** The release's tests of its manual's samples that fail with this version. */
  samples: [
    // A replay needs `replayable` or `force`.
    'fan-out: the fan-in finishes once, after the last mail after a replay of each handler. withEvents: false',
    'fan-out: the fan-in finishes once, after the last mail after a replay of each handler. withEvents: true',
    'replayed-samples: the replay of a declined withdrawal warns if it debits the wallet without an event',
    // `advanceTime` deletes expired outbox rows.
    'placed-again: the example shop does not place a paid order again after all its keys have expired',
    'placed-again: the example shop does not place a paid order again after only one of its keys has expired',
    'placed-again: the example with a deadline keeps a paid order that is placed again after its key has expired',
    'testing: a key is still a duplicate after `advanceTime` by 8 days, with the group undefined',
    'testing: a key is still a duplicate after `advanceTime` by 31 days, with the group ann',
    // A dead letter holds its group in all handlers.
    'timers: the monthly invoice misses a dead letter of usage if each type has its own handler name',
    // The default verifier makes a consumer's stack depend on the outbox's.
    "several-stacks: the routes are in the outbox's stack, which a consumer that only reads events leaves out",
    // HandlerErrors looks at more periods.
    "without-cdk: the runbook's alarm on a consumer's errors has the settings of HandlerErrors",
  ],
  /** The tests of the release's examples that fail with this version, and their compiler errors. */
  examples: [],
}

export const ANNOUNCE =
  'Undo the break, or give its upgrade step in CHANGELOG.md and add it to test/e2e/upgrade/breaks.ts'
