import { DEV_SYSTEM_PATH, type DevSystem, UNLOADED_PATH, WAITS_FOR_CODE } from '../console/views/dev-system.ts'
import { CONSUMERS_VARIABLE, DEV_VARIABLE } from '../deployment/settings.ts'
import { connectionEnvironment } from '../testing/lambda/connection.ts'
import { type Io, usageError } from './io.ts'

/** Longer than `dev` waits for code that is loading. */
const ASK_MS = 20_000
const PORT = /^\d{1,5}$/

/** Returns the port of the `dev` whose environment this is, from `dev … -- bash` or from {@link connectToDev}. */
export function devPortIn(env: Io['env']): string | undefined {
  return PORT.exec(env[DEV_VARIABLE] ?? '')?.[0]
}

/**
 * Points this command at the `dev` whose console has this port, by giving it the environment of `dev … -- bash`. Throws
 * a usage error if no `dev` answers there, so that a pasted command never falls back to an AWS account.
 */
export async function connectToDev(port: string, io: Io): Promise<void> {
  if (!PORT.test(port)) throw usageError('--dev must be the port in the address that `dev` prints, such as 4870.')

  const found = await askDev<DevSystem>(port, DEV_SYSTEM_PATH, io.signal).catch(() => undefined)
  if (typeof found?.address?.dynamoEndpoint !== 'string' || typeof found.address.sqsEndpoint !== 'string')
    throw usageError(`No \`dev\` is running on port ${port}. Start it, and copy the command from its page again.`)

  const variables = {
    ...connectionEnvironment(found.address),
    // The local SQS refuses the requests for all other services.
    AWS_ENDPOINT_URL: found.address.sqsEndpoint,
    [CONSUMERS_VARIABLE]: found.consumers,
    [DEV_VARIABLE]: port,
  }
  // The SDK reads its endpoints and credentials from `process.env`.
  for (const env of [io.env, process.env]) {
    // The shell's endpoint for one service would win over `AWS_ENDPOINT_URL`.
    for (const name of Object.keys(env)) if (name.startsWith('AWS_ENDPOINT_URL_')) Reflect.deleteProperty(env, name)
    Object.assign(env, variables)
  }
  io.err(`Using the local system of \`dev\` on port ${port}, not an AWS account.\n`)
}

/** For `verify` on the system of `dev`. Throws a usage error that names the files whose code has not loaded. */
export async function refuseUnloadedCode(io: Io): Promise<void> {
  const port = devPortIn(io.env)
  if (port === undefined) return

  const files = await askDev<readonly string[]>(port, UNLOADED_PATH, io.signal).catch(() => undefined)
  if (Array.isArray(files) && files.length > 0)
    throw usageError(`${WAITS_FOR_CODE} Not loaded: ${files.join(', ')}. The output of \`dev\` says why.`)
}

async function askDev<Answer>(port: string, path: string, stopped: AbortSignal): Promise<Answer | undefined> {
  const signal = AbortSignal.any([stopped, AbortSignal.timeout(ASK_MS)])
  const answer = await fetch(`http://127.0.0.1:${port}${path}`, { signal, redirect: 'error' })
  return (await answer.json()) as Answer | undefined
}
