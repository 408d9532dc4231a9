import { execFile } from 'node:child_process'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished } from 'vitest'
import { shellQuote } from '../../../src/base/words.ts'
import { COMMAND, type openDrill } from './drill.ts'
import { comparePermissions, REQUEST } from './operator-role.ts'

/** A time zone with daylight saving time all year, in which `fromdate` of jq 1.6 is an hour off. */
const ALWAYS_SUMMER = 'STD-1DST,0/0,J365/25'

/**
 * Opens an empty folder, in which `paste` runs a whole block of a page in `sh`, or in `DRILL_SHELL`. Only `npx` is
 * replaced: it starts the built command, and names the drill's system.
 */
export async function openShell({ env, clock, system }: Awaited<ReturnType<typeof openDrill>>) {
  const folder = await mkdtemp(join(tmpdir(), 'outbox-paste-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const specs = system.consumers.map(
    (one) => `${one.name}=${one.ledgerTable},${one.queueUrl},${one.deadLetterQueueUrl}`,
  )
  const where = `--outbox-table ${system.outboxTable} --consumer ${specs.join(' ')}`
  const npx = `#!/bin/sh\n[ "$1" = --loglevel=warn ] && shift\n[ "$1" = dynamodb-outbox ] && shift && exec ${COMMAND.map(shellQuote).join(' ')} "$@" ${where}\n`
  await writeFile(join(folder, 'npx'), npx, { mode: 0o755 })

  /** Fails if the shell lacks a program, or `grantOperate` does not allow a request. `words` is all that was printed. */
  const paste = async (block: string): Promise<{ code: number; words: string }> => {
    const own = {
      PATH: `${folder}:${env['PATH']}`,
      TZ: ALWAYS_SUMMER,
      NODE_COMPILE_CACHE: process.env['NODE_COMPILE_CACHE'],
      DRILL_SKIPPED_MS: String(clock.now() - Date.now()),
    }
    const options = { cwd: folder, env: { ...env, ...own } }
    const [code, printed] = await new Promise<[number, string]>((resolve) =>
      execFile(process.env['DRILL_SHELL'] ?? 'sh', ['-c', block], options, (error, out, err) =>
        resolve([Number(error ? (error.code ?? -1) : 0), out + err]),
      ),
    )
    const shown = printed.replace(REQUEST, '').replace(/^peak \d+ KB\n/gm, '')
    if (process.env['DRILL_PRINT']) process.stdout.write(`$ ${block}\n${shown}\n`)
    expect(shown, 'Install jq, as `bash .ci/run drills` does').not.toMatch(/jq: (command )?not found|not found: jq/)
    expect(comparePermissions(printed, system).lacking, block).toEqual([])
    return { code, words: shown.replace(/[\s│]+/g, ' ') }
  }
  return { folder, paste }
}
