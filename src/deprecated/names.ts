import { METRICS as DECLARED, type MetricKey } from '../base/telemetry.ts'
import type { StandardSchema } from '../event/define-event.ts'
import type { InternalItem, InternalValue, InternalWrite } from '../outbox/item-forms.ts'

/** @deprecated Use `InternalWrite`. */
export type OwnAction = InternalWrite
/** @deprecated Use `InternalItem`. */
export type OwnItem = InternalItem
/** @deprecated Use `InternalValue`. */
export type OwnValue = InternalValue
/** @deprecated Use `Handled`. */
export type HandledType<Output, Type extends string> =
  Type | { readonly type: Type; readonly schema: StandardSchema<unknown, Output> }

type Help = {
  /** @deprecated docs/reference/metrics.md explains each metric. */
  readonly help: string
}
type Metrics = { readonly [Key in MetricKey]: (typeof DECLARED)[Key] & Help }

/** All metrics, with their names and units. */
export const METRICS: Metrics = /* @__PURE__ */ withHelp()

function withHelp(): Metrics {
  const metrics = Object.entries(DECLARED).map(([key, metric]) => [
    key,
    { ...metric, help: `${metric.name} of dynamodb-outbox` },
  ])
  return Object.fromEntries(metrics)
}
