import { GetSecretValueCommand, SecretsManagerClient } from '@aws-sdk/client-secrets-manager'

const CACHE_MS = 5 * 60_000
const client = new SecretsManagerClient()
const cache = new Map<string, { value: string; until: number }>()

/** Call it inside a function, and not on import: `cdk synth` imports your handlers without these variables. */
export function setting(name: string): string {
  const value = process.env[name]
  if (!value) throw new Error(`Set the environment variable ${name}`)
  return value
}

/** Reads the secret whose ARN is in the environment variable `<name>_ARN`. */
export async function secret(name: string): Promise<string> {
  if (process.env.FAKE_SECRET) return process.env.FAKE_SECRET
  const cached = cache.get(name)
  if (cached && cached.until > Date.now()) return cached.value
  const command = new GetSecretValueCommand({ SecretId: setting(`${name}_ARN`) })
  const { SecretString: value } = await client.send(command, { abortSignal: AbortSignal.timeout(5000) })
  if (!value) throw new Error(`Store the secret ${name} as plain text`)
  cache.set(name, { value, until: Date.now() + CACHE_MS })
  return value
}
