import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { installEmulator, startEmulator } from './start.ts'

/**
 * `node test/e2e/deploy/emulator/run.ts`: an emulator of AWS on this machine, until Ctrl-C. Prints the environment variables
 * that another shell needs to use it. It forgets everything when it ends.
 */
const folder = await mkdtemp(join(tmpdir(), 'outbox-emulator-'))
await installEmulator()
const { env, log, stop } = await startEmulator(folder)
for (const [name, value] of Object.entries(env)) process.stdout.write(`export ${name}=${value}\n`)
process.stderr.write(`log: ${log}\n`)

for (const signal of ['SIGINT', 'SIGTERM'] as const)
  process.once(signal, async () => {
    await stop()
    await rm(folder, { recursive: true, force: true })
  })
