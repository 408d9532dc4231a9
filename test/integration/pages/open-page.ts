import { mkdir, mkdtemp, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { PutItemCommand, ScanCommand } from '@aws-sdk/client-dynamodb'
import { marshall, unmarshall } from '@aws-sdk/util-dynamodb'
import { afterAll, beforeAll, describe, expect, inject, onTestFinished, vi } from 'vitest'
import { type LocalAwsOptions, startLocalAws } from '../../../src/testing/kit/local-aws.ts'
import { gapsIn } from '../../support/gaps.ts'
import { ENTRIES, readBlocks } from '../../support/pages.ts'

const ROOT = join(import.meta.dirname, '../../..')

/** Writes the code of a page into a new folder, where it runs as it is printed. */
export async function writePage(page: string): Promise<string> {
  const folder = await mkdtemp(join(inject('testFiles'), 'page-'))
  for (const block of await readBlocks(page)) {
    if (block.kind !== 'file') continue
    const code = block.text
      .replace(/'(dynamodb-outbox[\w/-]*)'/g, (_, name) => `'${ENTRIES[name]}'`)
      .replace(/(?<=from |import\()'(\.\/[\w-]+)(?:\.js)?'/g, "'$1.ts'")
    await mkdir(dirname(join(folder, block.name)), { recursive: true })
    await writeFile(join(folder, block.name), code)
  }
  return folder
}

/**
 * Starts a local AWS for the code of a page. `open` imports a file of the page. After the test, this undoes all that the
 * test has changed with `vi`, and fails if the kit has said that the code would not work when deployed.
 */
export async function openPage(page: string, tables: NonNullable<LocalAwsOptions['tables']> = {}) {
  const aws = await startLocalAws({ tables })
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
  for (const [name, value] of Object.entries(aws.env)) vi.stubEnv(name, value)
  const folder = await writePage(page)
  return {
    aws,
    text: await readFile(join(ROOT, page), 'utf8'),
    open: (file: string) => import(join(folder, file)),
    put: (TableName: string, item: object) => aws.dynamo.send(new PutItemCommand({ TableName, Item: marshall(item) })),
    read: async (TableName: string) => {
      const { Items = [] } = await aws.dynamo.send(new ScanCommand({ TableName }))
      return Items.map((item) => unmarshall(item))
    },
  }
}

/** Runs the test files on a page. Each sets the environment when it is imported, and here all run in one process. */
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
