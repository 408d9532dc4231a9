export type { DeployedOutbox } from '../deployed-names.ts'
export { type ForgetOptions, type ForgetReport, forget } from './dead-letters/forget.ts'
export {
  type DeadGroup,
  type DeadItem,
  type DeadLetters,
  listDeadLetters,
  type ProgressOptions,
} from './dead-letters/list-dead-letters.ts'
export {
  discard,
  type RedriveOptions,
  type RedriveOutcome,
  type RedriveSummary,
  redrive,
  type Selection,
} from './dead-letters/redrive.ts'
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
export type { HandlerState } from './dynamo-ledger-rows.ts'
export type { EventRef } from './inspect/find-event.ts'
export { type ListOptions, listRows, type RowList, type ScanConsent, type ScanEstimate } from './inspect/list-rows.ts'
export type { HistoryEntry, OperatorAction, RowSummary } from './inspect/row-summary.ts'
export { type EventView, type ShowOptions, showEvent } from './inspect/show-event.ts'
export { type OutboxStatus, type Pulse, type RowCount, readStatus } from './inspect/status.ts'
export { type ReplayOptions, type ReplaySummary, replay } from './replay/replay.ts'
export type { QueueDepth } from './sqs-queues.ts'
export type { ConsumerResources, OutboxSystem } from './system.ts'
