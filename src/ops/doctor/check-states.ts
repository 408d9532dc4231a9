import type { Deployment, Finding, FunctionFacts, LambdaStatus } from './deployment.ts'
import { listFunctions } from './functions.ts'

/*
 * Can Lambda invoke a function? If not, it writes no log, and counts nothing in the metric `Errors`. So only the
 * function's configuration can tell. The first rule that applies decides.
 *
 *   1. It is `Failed`, or `Inactive` for another reason than being idle.          error
 *   2. The KMS key of its environment variables is disabled or deleted.           error
 *   3. It was deactivated or is being deleted, and events may wait for it.        error
 *   4. Its last update has failed, so the previous code still runs.               warning
 *   5. It is being created or restored, or is stopped and no event waits.         note
 *   6. Otherwise. An idle function wakes up when it is invoked, and on Managed    nothing
 *      Instances, the unpublished version is always `ActiveNonInvocable`.
 */

type Verdict = Pick<Finding, 'severity' | 'advice' | 'note' | 'wrong' | 'effect' | 'command'>

const STOPPED_STATES: readonly string[] = ['Deactivating', 'Deactivated', 'Deleting']
const NO_TRACE = 'Lambda does not invoke it, writes no log, and counts no error.'

/** Reports each function that Lambda cannot invoke or could not update, with Lambda's own reason. */
export function checkStates(deployment: Deployment): readonly Finding[] {
  return listFunctions(deployment).flatMap(({ title, name, facts, effect, ownFunction, isIdle = false }) => {
    const verdict = facts && judge(facts, `${NO_TRACE} ${effect}`, isIdle)
    if (verdict === undefined) return []

    const property = 'settings of the function, such as its VPC, KMS key or role'
    return { resource: `${title} (${name})`, ...verdict, property, ...(ownFunction && { ownFunction }) }
  })
}

/** Whether the key of the function's variables is unusable for everyone, and not only denied to the operator. */
export function hasUnusableKey({ environmentError = '' }: FunctionFacts): boolean {
  return /Disabled|InvalidState|NotFound/.test(environmentError)
}

function judge(facts: FunctionFacts, effect: string, isIdle: boolean): Verdict | undefined {
  const { state, lastUpdate, environmentError } = facts
  if (state !== undefined && isBroken(state))
    return {
      severity: 'error',
      wrong: `is in the state ${state.name}${reasonText(state)}`,
      effect,
      command:
        'fix that cause. If the state stays, deploy a change to the function, or replace it if it has never been active',
    }

  if (hasUnusableKey(facts))
    return {
      severity: 'error',
      wrong: `has environment variables whose KMS key is unusable (${environmentError})`,
      effect,
      command: 'enable the key. If it is pending deletion, cancel that first. If it is gone, deploy with another key',
    }

  const isStopped = state !== undefined && STOPPED_STATES.includes(state.name)
  if (isStopped && !isIdle)
    return {
      severity: 'error',
      wrong: `is in the state ${state.name}${reasonText(state)}`,
      effect,
      command: 'unless it was stopped on purpose, activate it again, or deploy a new one',
    }

  if (lastUpdate?.name === 'Failed')
    return {
      severity: 'warning',
      wrong: `could not be updated${reasonText(lastUpdate)}`,
      effect: 'It still has its previous code and settings.',
      command: 'fix that cause, then deploy the change again',
    }

  if (isStopped || state?.name === 'Pending')
    return {
      severity: 'warning',
      advice: true,
      note: true,
      wrong: `is in the state ${state.name}${reasonText(state)}`,
      effect,
      command: 'unless it was stopped on purpose, run `doctor` again in a few minutes',
    }

  return undefined
}

function isBroken({ name, code = 'Idle' }: LambdaStatus): boolean {
  return name === 'Failed' || (name === 'Inactive' && code !== 'Idle')
}

function reasonText({ code, reason }: LambdaStatus): string {
  const text = [code, reason].filter(Boolean).join(': ')
  return text === '' ? '' : ` (${text})`
}
