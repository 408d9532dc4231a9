import { DEV_SYSTEM_PATH, type DevSystem } from '../console/views/dev-system.ts'
import { CONSUMERS_VARIABLE, DEV_VARIABLE } from '../deployment/settings.ts'
import { connectionEnvironment } from '../testing/lambda/connection.ts'
import { type Io, usageError } from './io.ts'

const ASK_MS = 10_000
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

  const found = await askDev(port, io.signal).catch(() => undefined)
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
}

async function askDev(port: string, stopped: AbortSignal): Promise<DevSystem | undefined> {
  const signal = AbortSignal.any([stopped, AbortSignal.timeout(ASK_MS)])
  const answer = await fetch(`http://127.0.0.1:${port}${DEV_SYSTEM_PATH}`, { signal, redirect: 'error' })
  return (await answer.json()) as DevSystem | undefined
}
