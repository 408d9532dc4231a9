export type { DeployedOutbox } from '../deployment/deployed-names.ts'
export {
  type ActOptions,
  type ActOutcome,
  type ActSummary,
  type DeadLetter,
  type DeadLetterQueue,
  failureKind,
  type LedgerEntry,
  type OutboxTable,
  type RedriveReport,
  type RedriveRowResult,
  redriveMessage,
  redriveMessages,
  redriveRow,
  resolveIds,
  type SystemEntry,
  type Watch,
} from '../deprecated/ops.ts'
export type { HandlerState } from '../ledger/handlings.ts'
export type { DeadItem } from './dead-letters/dead-item.ts'
export {
  type DeadGroup,
  type DeadLetters,
  listDeadLetters,
} from './dead-letters/list-dead-letters.ts'
export {
  discard,
  type RedriveOutcome,
  type RedriveSummary,
  redrive,
} from './dead-letters/redrive.ts'
export type { HeldGroup } from './dead-letters/stored-letters.ts'
export { checkDeployment } from './doctor/check-deployment.ts'
export type {
  AlarmFacts,
  ConsumerFacts,
  Deployment,
  Finding,
  Fix,
  FunctionFacts,
  MappingChange,
  MappingFacts,
  QueueFacts,
  TableFacts,
} from './doctor/deployment.ts'
export { type ForgetOptions, type ForgetReport, forget, type GroupRef } from './forget/forget.ts'
export type { Remnant } from './forget/remains.ts'
export type { Chain, ChainEvent } from './inspect/chain.ts'
export type { Concern } from './inspect/concern.ts'
export type { HandlerStatus } from './inspect/failures.ts'
export type { EventRef } from './inspect/find-event.ts'
export { listRetries, type Retry, type RetryList } from './inspect/list-retries.ts'
export { type ListOptions, listRows, type RowList, type ScanConsent, type ScanEstimate } from './inspect/list-rows.ts'
export type { HandlerProgress } from './inspect/owed.ts'
export type { HistoryEntry, OperatorAction, RowSummary } from './inspect/row-summary.ts'
export { type EventView, type ShowOptions, showEvent } from './inspect/show-event.ts'
export { type GroupEvent, type GroupView, type ShowGroupOptions, showGroup } from './inspect/show-group.ts'
export { type OutboxStatus, type Pulse, type RowCount, readStatus } from './inspect/status.ts'
export type { Verified } from './inspect/verified.ts'
export type { DeadLetterOptions, RedriveOptions, ReplayOptions, RetryOptions, Selection } from './named-options.ts'
export {
  type PauseOptions,
  type PauseReport,
  type PauseState,
  pause,
  type ResumeOptions,
  type ResumeReport,
  resume,
} from './pause.ts'
export type { ProgressOptions } from './progress.ts'
export { type ReplayedEvent, type ReplaySummary, replay } from './replay/replay.ts'
export type { QueueDepth } from './sqs-queues.ts'
export type { ConsumerResources, OutboxSystem } from './system.ts'
export type { OvertakenGroup, UnaccountedEvent } from './verify/findings.ts'
export { type VerifyOptions, type VerifyResult, verify } from './verify/verify.ts'
