import { ADDRESS_VARIABLE } from '../../deployment/settings.ts'
import { TURBOREPO_VARIABLES } from './turborepo.ts'

const SQS_ENDPOINT = 'AWS_ENDPOINT_URL_SQS'
const KITS = Symbol.for('dynamodb-outbox.started-kits')

/** Whether each kit of this process still runs, by its SQS endpoint. It is global, like `process.env` itself. */
function startedKits(): Map<string | undefined, boolean> {
  const scope = globalThis as { [KITS]?: Map<string | undefined, boolean> }
  scope[KITS] ??= new Map()
  return scope[KITS]
}

/**
 * Points the AWS SDK of this process and its children at the kit whose variables are `env`, unless `setEnv` is false or
 * it already points at a running kit. Call the returned function when the kit stops.
 *
 * The variables then stay set. Otherwise a write that the test has not awaited would go to the shell's account.
 */
export function shareEnvironment(env: Readonly<Record<string, string>>, setEnv: boolean): () => void {
  if (setEnv && !pointsAtRunningKit())
    for (const [name, value] of Object.entries(env))
      if (name.startsWith('AWS_') || TURBOREPO_VARIABLES.includes(name)) process.env[name] = value

  startedKits().set(env[SQS_ENDPOINT], true)
  return () => void startedKits().set(env[SQS_ENDPOINT], false)
}

function pointsAtRunningKit(): boolean {
  const endpoint = process.env[SQS_ENDPOINT]
  // A test runner's global setup starts its kit in a parent process.
  const isInherited = process.env[ADDRESS_VARIABLE]?.includes(`"${endpoint}"`) === true
  return startedKits().get(endpoint) ?? isInherited
}
