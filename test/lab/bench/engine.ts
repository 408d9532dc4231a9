import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { createTableInput, type TableDefinition } from '../../../src/table/definition.ts'
import { findEngine } from '../../../src/testing/dynamodb/dynamo-engine.ts'
import { freePort } from '../../support/free-port.ts'
import type { Item } from './events.ts'

export type FilledTable = {
  readonly name: string
  readonly definition: TableDefinition
  readonly rows?: Iterable<Item>
}

export type Engine = { readonly endpoint: string; readonly stop: () => void }

/**
 * Starts the local DynamoDB engine with filled tables. It imports them like an export of DynamoDB, which is three times
 * as fast as writing them. The tables have no streams, because the engine would keep a record for each row.
 */
export async function startEngine(tables: readonly FilledTable[]): Promise<Engine> {
  const folder = mkdtempSync(join(tmpdir(), 'outbox-bench-'))
  for (const { name, rows = [] } of tables) {
    const data = join(folder, 'export', name, 'data')
    mkdirSync(data, { recursive: true })
    const lines = Array.from(rows, (Item) => `${JSON.stringify({ Item })}\n`)
    writeFileSync(join(data, 'rows.json.gz'), gzipSync(lines.join(''), { level: 1 }))
  }
  const schemas = tables.map(({ name, definition: { stream: _, ...definition } }) => {
    return { Table: { ...createTableInput(name, definition), TableStatus: 'ACTIVE' } }
  })
  const schema = join(folder, 'schema.json')
  writeFileSync(schema, JSON.stringify(schemas))
  const port = await freePort()
  const given = ['import', '--source', join(folder, 'export'), '--schema', schema, '--serve', '--host', '127.0.0.1']
  const child = spawn(findEngine(), [...given, '--port', String(port)], { stdio: ['ignore', 'pipe', 'pipe'] })
  process.once('exit', () => child.kill('SIGKILL'))
  let said = ''
  const listening = new Promise<void>((resolve) => {
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (text: Buffer) => {
        said = `${said}${text}`.slice(-2000)
        if (said.includes('listening on')) resolve()
      })
  })
  await Promise.race([listening, once(child, 'exit')])
  rmSync(folder, { recursive: true })
  if (child.exitCode !== null) throw new Error(`the engine could not be filled: ${said}`)
  return { endpoint: `http://127.0.0.1:${port}`, stop: () => void child.kill('SIGKILL') }
}
