import type { Release } from '../../support/project/released.ts'

/**
 * Where released commits differ, so that one type cannot be that of all. docs/operate/upgrading.md says what to do. Add
 * nothing here: a new difference breaks a program.
 */
export const DIFFERENCES: Record<Release, string[]> = {
  '16460469': [],
  '8a120234': [],
  b1071db1: [],
  '215d6e04': [],
  '5cf58866': [],
  '77254eac': [],
  '3286c19d': [],
  '104a9d31': [],
  '5e2dbe5b': [],
  '703e9abe': [],
  e3b06db5: [],
  ac1fe2be: [],
  '78e3788e': [],
  '4c754112': [],
  fdd27bdf: [],
  '4fcef0a': [],
  '1dce0ea': [],
  a141603: [],
  cf28da9: [
    // One value cannot be both.
    'ClaimOutcome.status cannot be "wait-alone"',
    'OnceOutcome.status cannot be "wait-alone"',
    'RowSummary.state cannot be "pull"',
    'SettleOutcome.status cannot be "lost"',
    'SettleOutcome.status cannot be "settled"',
    // Events with random ids have no `life`, and may have no key.
    'Event.key can be undefined',
    'Event.life can be undefined',
    // The package always sets these. If they were required, objects that a program for a141603 makes would not compile.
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
    // Own ledgers and handlers work through an adapter. Their types are those of a141603.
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
