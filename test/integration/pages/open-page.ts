import { mkdir, mkdtemp, readdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { DeleteItemCommand, PutItemCommand, ScanCommand } from '@aws-sdk/client-dynamodb'
import { DynamoDBDocument } from '@aws-sdk/lib-dynamodb'
import { marshall, unmarshall } from '@aws-sdk/util-dynamodb'
import { afterAll, beforeAll, describe, expect, inject, onTestFinished, vi } from 'vitest'
import { type LocalAwsOptions, startLocalAws } from '../../../src/testing/kit/local-aws.ts'
import { gapsIn } from '../../support/gaps.ts'
import { ENTRIES, readProject } from '../../support/project/pages.ts'

const ROOT = join(import.meta.dirname, '../../..')

/**
 * Writes the code samples of a documentation page to a temporary folder, and returns the folder. Only their import
 * paths are changed.
 */
export async function writePage(page: string): Promise<string> {
  const folder = await mkdtemp(join(inject('testFiles'), 'page-'))
  for (const block of await readProject(page)) {
    if (block.kind !== 'file') continue
    await mkdir(dirname(join(folder, block.name)), { recursive: true })
    await writeFile(join(folder, block.name), withLocalImports(block.text))
  }
  return folder
}

/** Makes a sample import the sources of this package, and the other samples. */
export function withLocalImports(code: string): string {
  return code
    .replace(/'(dynamodb-outbox[\w/-]*)'/g, (_, name) => `'${ENTRIES[name]}'`)
    .replace(/(?<=from |import\()'(\.\/[\w-]+)(?:\.(m?)js)?'/g, "'$1.$2ts'")
}

/** Imports a copy of an example's module, so that it connects to this test's tables. */
export async function openExample(path: string) {
  const [example = '', file = ''] = path.split('/')
  const from = join(ROOT, 'examples', example)
  const folder = await mkdtemp(join(inject('testFiles'), 'example-'))
  for (const name of await readdir(from))
    if (name.endsWith('.ts'))
      await writeFile(join(folder, name), withLocalImports(await readFile(join(from, name), 'utf8')))
  return import(join(folder, file))
}

/** Calls a producer as a client that retries does: twice concurrently, and then once more. Returns the three results. */
export async function repeat<Result>(call: () => Promise<Result>): Promise<Result[]> {
  return [...(await Promise.all([call(), call()])), await call()]
}

/** Engines never return stale data. From now on, a sample's read without `ConsistentRead` sees an empty table. */
function makeReadsStale(): void {
  for (const method of ['get', 'query', 'scan'] as const) {
    const read = DynamoDBDocument.prototype[method]
    vi.spyOn(DynamoDBDocument.prototype, method).mockImplementation(async function (
      this: unknown,
      ...given: [{ ConsistentRead?: boolean | undefined }, ...unknown[]]
    ) {
      return given[0].ConsistentRead ? Reflect.apply(read, this, given) : {}
    })
  }
}

/**
 * Starts the local AWS emulation for the code samples of a documentation page. The returned `open` imports one sample
 * file.
 *
 * After the test, all `vi` mocks and stubs are restored. The test fails if the test kit has warned that the code would
 * not work when deployed.
 */
export async function openPage(
  page: string,
  tables: NonNullable<LocalAwsOptions['tables']> = {},
  options: LocalAwsOptions = {},
) {
  const aws = await startLocalAws({ tables, ...options })
  const warn = vi.spyOn(console, 'warn')
  onTestFinished(async () => {
    const gaps = gapsIn(warn.mock.calls.flat())
    vi.useRealTimers()
    vi.restoreAllMocks()
    vi.unstubAllGlobals()
    vi.unstubAllEnvs()
    await aws.stop()
    expect(gaps).toEqual([])
  })
  makeReadsStale()
  for (const [name, value] of Object.entries(aws.env)) vi.stubEnv(name, value)
  const folder = await writePage(page)
  const read = async (TableName: string) => {
    const { Items = [] } = await aws.dynamo.send(new ScanCommand({ TableName }))
    return Items.map((item) => unmarshall(item))
  }
  return {
    aws,
    text: await readFile(join(ROOT, page), 'utf8'),
    open: (file: string) => import(join(folder, file)),
    put: (TableName: string, item: object) => aws.dynamo.send(new PutItemCommand({ TableName, Item: marshall(item) })),
    read,
    /** Deletes the outbox rows that begin with `prefix`, as TTL does. Their events must have been sent. */
    expire: async (prefix = '') => {
      const rows = (await read(aws.outboxTable)).filter(({ pk, expires }) => expires && pk.startsWith(prefix))
      expect(rows).not.toEqual([])
      for (const { pk, sk } of rows)
        await aws.dynamo.send(new DeleteItemCommand({ TableName: aws.outboxTable, Key: marshall({ pk, sk }) }))
    },
  }
}

/**
 * Runs the sample test files of a documentation page. Each file gets its own copy of `process.env`, because they all
 * set environment variables on import and share one process.
 */
export async function describeTestsOf(page: string, files: readonly string[]): Promise<void> {
  const folder = await writePage(page)
  describe.each(files)('%s', async (file) => {
    const { env } = process
    process.env = { ...env }
    await import(join(folder, file))
    const ownEnv = process.env
    process.env = env
    beforeAll(() => {
      process.env = ownEnv
      const warn = vi.spyOn(console, 'warn')
      return () => {
        const gaps = gapsIn(warn.mock.calls.flat())
        warn.mockRestore()
        expect(gaps).toEqual([])
      }
    })
    afterAll(() => {
      process.env = env
      vi.unstubAllGlobals()
    })
  })
}
