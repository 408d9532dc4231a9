import type { Release } from '../../support/project/released.ts'

/**
 * Where released commits differ, so that one type cannot be that of all. docs/operate/upgrading.md says what to do. Add
 * nothing here: a new difference breaks a program.
 */
export const DIFFERENCES: Record<Release, string[]> = {
  '0.16.5': [],
  '0.16.4': [],
  '0.16.3': [],
  '0.16.2': [],
  '0.16.1': [],
  '0.16.0': [],
  '0.15.0': [],
  '0.14.0': [],
  '0.13.0': [],
  '0.12.0': [],
  '0.11.0': [],
  '0.10.0': [],
  '0.9.0': [],
  '0.8.0': [],
  '0.7.0': [],
  '0.6.0': [],
  '0.5.0': [],
  '0.4.0': [],
  '0.3.0': [],
  '0.2.0': [],
  '0.1.0-third-build': [],
  '0.1.0-second-build': [],
  '0.1.0-first-build': [
    // One value cannot be both.
    'ClaimOutcome.status cannot be "wait-alone"',
    'OnceOutcome.status cannot be "wait-alone"',
    'RowSummary.state cannot be "pull"',
    'SettleOutcome.status cannot be "lost"',
    'SettleOutcome.status cannot be "settled"',
    // Events with random ids have no `life`, and may have no key.
    'Event.key can be undefined',
    'Event.life can be undefined',
    // The package always sets these. If they were required, objects that a program for 0.1.0-second-build
    // makes would not compile.
    'DecodedBody.own can be undefined',
    'EventView.handlers.life can be undefined',
    'Handler.type can be undefined',
    // The result of `ctx.commit` works as a list, but has the type of an object.
    'Commit().events is required',
    'Commit().tooLate is required',
    'EnqueuedEvent.id is gone',
    'EnqueuedEvent.inserted is gone',
    'EnqueuedEvent.sequence is gone',
    // A route takes plain destinations. The type stays one that classes can implement.
    'OutboxDestination.eventBus is gone',
    'OutboxDestination.name is gone',
    'OutboxDestination.queue is gone',
    // `OutboxBase` is exported only as a type, so every outbox has this method.
    'OutboxDashboardProps.outbox.addProducer is required',
    // Own ledgers and handlers work through an adapter. Their types are those of 0.1.0-second-build.
    'Claim.life is gone',
    'Claim.round is required',
    'Claim.runs is required',
    'ClaimOutcome.crashes is gone',
    'ClaimRequest.life can be undefined',
    'ClaimRequest.round is required',
    'Entry.changed is required',
    'Entry.life is gone',
    'Entry.round is required',
    'Entry.runs is required',
    'Exhausted.life is gone',
    'Exhausted.round is required',
    'Handler.types is required',
    'Ledger.bury is gone',
    'Ledger.kind is gone',
    'Ledger.look is required',
    'Ledger.markDead is required',
    'Ledger.renew is required',
    'Ledger.tableName is required',
  ],
}
