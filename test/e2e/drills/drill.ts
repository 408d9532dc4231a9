import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { expect, onTestFinished } from 'vitest'
import { shellQuote } from '../../../src/base/words.ts'
import { deriveRoutes, outlineOf } from '../../../src/deployment/declaration.ts'
import { heartbeatUpdate } from '../../../src/table/heartbeat.ts'
import { KEEP_RELAYED_SECONDS } from '../../../src/table/row.ts'
import { type RouteOutline, routesHash, routesUpdate } from '../../../src/table/stored-routes.ts'
import { linkedSections, readCommands, withYes } from '../../support/project/pages.ts'
import { startDynamo } from '../../support/services/dynamo.ts'
import { type Service, startSystem } from '../../support/setups/system.ts'
import { comparePermissions, REQUEST } from './operator-role.ts'

export const COMMAND = [
  process.execPath,
  '--import',
  join(import.meta.dirname, 'preload.mjs'),
  join(import.meta.dirname, '../../../dist/cli.mjs'),
]

/** `words`: all that it printed, without frames and line breaks. */
type Typed = { code: number; out: string; words: string; peakMb: number }

/** Opens a system for one scene, and a shell for the person on call. `DRILL_PRINT=1` shows that shell. */
export async function openDrill(services: Record<string, Service>, options?: { fifo: boolean }) {
  const engine = await startDynamo()
  onTestFinished(engine.stop)
  const world = await startSystem(engine.client, services, options)
  onTestFinished(world.stop)
  const { outboxTable, consumers } = world.system
  const region = await engine.client.config.region()
  const specs = consumers.map((one) => `${one.name}=${one.ledgerTable},${one.queueUrl},${one.deadLetterQueueUrl}`)
  const env: NodeJS.ProcessEnv = {
    PATH: process.env['PATH'],
    AWS_ENDPOINT_URL: world.sqsEndpoint,
    AWS_ENDPOINT_URL_DYNAMODB: engine.endpoint,
    AWS_REGION: region,
    AWS_ACCESS_KEY_ID: 'test',
    AWS_SECRET_ACCESS_KEY: 'test',
    DYNAMODB_OUTBOX_BY: 'ann',
  }

  const swept: { routesHash?: string } = {}
  let hasOwnSweeper = false

  /** Types what follows `dynamodb-outbox`, and checks the exit code, and that `grantOperate` allows every request. */
  const type = async (line: string, code = 0): Promise<Typed> => {
    const beat = { at: world.clock.now(), pending: 0, oldestPendingMs: 0, keepSeconds: KEEP_RELAYED_SECONDS, ...swept }
    if (!hasOwnSweeper) await engine.client.send(new UpdateItemCommand(heartbeatUpdate(outboxTable, region, beat)))
    const script = `${COMMAND.map(shellQuote).join(' ')} ${line} --outbox-table ${outboxTable} --consumer ${specs.join(' ')}`
    const options = { env: { ...env, DRILL_SKIPPED_MS: String(world.clock.now() - Date.now()) }, maxBuffer: 2 ** 26 }
    const { printed, ...typed } = await new Promise<Typed & { printed: string }>((resolve) =>
      execFile('bash', ['--norc', '-c', script], options, (error, out, printed) => {
        const err = printed.replace(REQUEST, '')
        const peakMb = Math.round(Number(/peak (\d+) KB/.exec(err)?.[1]) / 1024)
        if (process.env['DRILL_PRINT']) process.stdout.write(`$ ${line}\n${out.slice(0, 4000)}${err}\n`)
        resolve({
          code: Number(error ? (error.code ?? -1) : 0),
          out,
          words: (out + err).replace(/[\s│]+/g, ' '),
          peakMb,
          printed,
        })
      }),
    )
    expect(typed.code, `${line}: ${typed.words.slice(-2000)}`).toBe(code)
    const { needed, lacking } = comparePermissions(printed, world.system)
    expect(lacking, line).toEqual([])
    if (code === 0) expect(needed, line).not.toEqual([])
    return typed
  }

  return {
    ...world,
    env,
    type,
    /** Leaves the heartbeat to a sweeper that the drill runs. */
    useOwnSweeper: (): void => {
      hasOwnSweeper = true
    },
    /** Stores the routes of the consumers, as the sweeper does. */
    storeRoutes: async (): Promise<void> => {
      const routes = consumers.flatMap(({ name, queueUrl }) =>
        deriveRoutes(outlineOf({ handlers: [], ...services[name], name }), { name, queueUrl }),
      ) as readonly RouteOutline[]
      await engine.client.send(new UpdateItemCommand(routesUpdate(outboxTable, routes)))
      swept.routesHash = routesHash(routes)
    },
    json: async (line: string, code = 0) => JSON.parse((await type(`${line} --json`, code)).out),
    /** Opens a section of a page, followed by those that it links to. The result types its next command that begins with `name`, with the drill's `names`. It adds --yes to a dry run that can do harm, unless `stays` is set. */
    read: async (section: string, names: Record<string, string> = {}) => {
      const sections = [`docs/${section}`, ...(await linkedSections(`docs/${section}`))]
      const lines = (await Promise.all(sections.map(readCommands)))
        .flat()
        .map((line) => line.replace(/^npx dynamodb-outbox /, ''))
      return (name: string, code = 0, stays?: 'dry'): Promise<Typed> => {
        const at = lines.findIndex((line) => line.startsWith(name))
        expect(at, `${section} goes on with ${name}`).not.toBe(-1)
        const printed = (stays ? lines[at] : lines.splice(0, at + 1).at(-1)) ?? ''
        const [line = printed] = stays ? [] : withYes(printed)
        return type(
          Object.entries(names).reduce((text, [printed, own]) => text.replaceAll(printed, own), line),
          code,
        )
      }
    },
  }
}

export const UUID = /[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}/
