import assert from 'node:assert/strict'
import { join } from 'node:path'
import { seededRandom } from '../../../src/cli/demo/chance.ts'
import { ROOT, run } from './shell.ts'

const BIN = join(ROOT, 'src/cli/bin.ts')
const KILLER = join(import.meta.dirname, 'kill-at-request.ts')
const KILLS = 5

/** Runs `dynamodb-outbox … --json`. It finds the deployed sample by its SSM parameters. */
export const outbox = <Json>(...argv: readonly string[]) => outboxAs<Json>(process.env, ...argv)

/** The same, with the credentials in `env`. */
export async function outboxAs<Json>(
  env: NodeJS.ProcessEnv,
  ...argv: readonly string[]
): Promise<{ code: number | null; json: Json }> {
  const { code, out, err } = await run(process.execPath, [BIN, ...argv, '--json'], { env })
  assert(code === 0 || code === 1, `dynamodb-outbox ${argv.join(' ')} ended with ${code}: ${err}`)
  return { code, json: JSON.parse(out) as Json }
}

/** Runs a command several times. Each run is killed at a random request, before or after AWS has answered it. */
export async function killRepeatedly(argv: readonly string[], upTo: number, counted = ''): Promise<string> {
  const random = seededRandom(1)
  const points: string[] = []
  for (let n = 0; n < KILLS; n++) {
    const point = `${random() < 0.5 ? 'before' : 'after'} ${1 + Math.floor(random() * upTo)}`
    const env = { ...process.env, KILL_AT_REQUEST: point, KILL_COUNTS: counted }
    const { signal, code, out, err } = await run(process.execPath, ['--import', KILLER, BIN, ...argv], { env })
    assert.equal(signal, 'SIGKILL', `ended with ${code}, not ${point}: ${err}${out}`)
    points.push(point)
  }
  return `killed ${points.join(', ')}`
}
