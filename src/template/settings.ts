/* The edits that change one setting in several resources. */

import { isObject } from '../base/members.ts'
import { checkOptions } from '../base/options.ts'
import { CONCURRENCY_FOR_HINTS, hintConcurrency, VERIFIER as VERIFYING } from '../deployment/deployed-settings.ts'
import { DEFAULT_LEDGER_DAYS, NO_METRICS_VARIABLE, VARIABLES } from '../deployment/settings.ts'
import type { Resource, Template } from './cloudformation.ts'
import {
  CONSUMER_FUNCTION,
  generatedFunctions,
  isReference,
  propertiesOfOne,
  RELAY,
  SWEEPER,
  tablesOf,
  VERIFIER,
  warn,
} from './resources.ts'

const INTERNAL_MAPPINGS = ['OutboxRelayWakeUpsMappingC740C9C8', 'OutboxRelayHandOversMapping7352A393']
const DAY_SECONDS = 86_400

/** Reserves `total` concurrent executions for the relay, at least 10, and one more for the sweeper. */
export function reservedConcurrency(template: Template, total: number): void {
  if (!Number.isInteger(total) || total < CONCURRENCY_FOR_HINTS)
    throw new Error(`reservedConcurrency needs a whole number of at least ${CONCURRENCY_FOR_HINTS}`)
  propertiesOfOne(template, RELAY)['ReservedConcurrentExecutions'] = total
  propertiesOfOne(template, SWEEPER)['ReservedConcurrentExecutions'] = 1

  const MaximumConcurrency = hintConcurrency(total)
  for (const id of INTERNAL_MAPPINGS)
    Object.assign(propertiesOfOne(template, id), { BatchSize: 10, ScalingConfig: { MaximumConcurrency } })
}

/**
 * Sets how long an event stays in the outbox table after it was relayed: 4 to 365 days, or from 1 with `--no-verify`.
 * The ledgers of the generated consumer functions keep their records at least as long.
 */
export function keepRelayed(template: Template, retention: { readonly days: number }): void {
  const days = retention?.days
  // The row of a lost event must not expire before the verifier has checked it.
  const least = VERIFIER in template.Resources ? VERIFYING.leastKeepDays : 1
  const cure = least > 1 ? '. For less, run template with --no-verify' : ''
  if (!Number.isInteger(days) || days < least || days > 365)
    throw new Error(`keepRelayed needs { days }, with a whole number from ${least} to 365${cure}`)
  checkOptions('keepRelayed', retention, { days: true })

  for (const id of [RELAY, SWEEPER])
    setVariable(id, propertiesOfOne(template, id), {
      name: VARIABLES.keepRelayedSeconds,
      value: String(days * DAY_SECONDS),
    })
  if (days <= DEFAULT_LEDGER_DAYS) return

  for (const { id, fn } of generatedFunctions(template))
    if (CONSUMER_FUNCTION.test(id))
      setVariable(id, fn.Properties, { name: VARIABLES.ledgerKeepDays, value: String(days), keepsEarlier: true })
}

/**
 * Removes the alarms, the dashboard and the metrics, and lets CloudFormation **delete all data** with the stack. Give
 * such a stage its own `--out`, so that this template never reaches production.
 */
export function throwawayStage(template: Template): void {
  for (const table of tablesOf(template))
    for (const replica of table['Replicas'] as object[])
      if (!isReference(replica)) Object.assign(replica, { DeletionProtectionEnabled: false })

  for (const [id, resource] of Object.entries(template.Resources)) {
    if (resource.DeletionPolicy) Object.assign(resource, { DeletionPolicy: 'Delete', UpdateReplacePolicy: 'Delete' })
    if (resource.Type?.startsWith('AWS::CloudWatch::')) delete template.Resources[id]
  }

  for (const { id, fn } of generatedFunctions(template))
    setVariable(id, fn.Properties, { name: NO_METRICS_VARIABLE, value: 'true' })
}

type Variable = { readonly name: string; readonly value: string; readonly keepsEarlier?: boolean }

function setVariable(
  id: string,
  { Environment }: Resource['Properties'],
  { name, value, keepsEarlier }: Variable,
): void {
  const variables: unknown = Object(Environment).Variables
  if (!isObject(variables) || isReference(variables))
    warn(`${id} has no plain list of variables, so set ${name} yourself.`)
  else if (!keepsEarlier || !(name in variables)) Object.assign(variables, { [name]: value })
}
