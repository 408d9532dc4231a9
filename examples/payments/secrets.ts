import { GetParameterCommand, SSMClient } from '@aws-sdk/client-ssm'

const CACHE_MS = 5 * 60_000
const client = new SSMClient()
const cache = new Map<string, { value: string; until: number }>()

/** Call it inside a function, and not on import: `cdk synth` imports your handlers without these variables. */
export function setting(name: string): string {
  const value = process.env[name]
  if (!value) throw new Error(`Set the environment variable ${name}`)
  return value
}

/** Reads a SecureString below `SECRETS_PATH` in SSM Parameter Store. Tests and `dev` set `FAKE_SECRET` instead. */
export async function secret(name: string): Promise<string> {
  if (process.env.FAKE_SECRET) return process.env.FAKE_SECRET
  const cached = cache.get(name)
  if (cached && cached.until > Date.now()) return cached.value
  const command = new GetParameterCommand({ Name: `${setting('SECRETS_PATH')}/${name}`, WithDecryption: true })
  const { Parameter } = await client.send(command, { abortSignal: AbortSignal.timeout(5000) })
  const value = Parameter?.Value
  if (!value) throw new Error(`The parameter ${name} has no value`)
  cache.set(name, { value, until: Date.now() + CACHE_MS })
  return value
}
