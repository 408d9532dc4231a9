import { mkdir, mkdtemp, realpath, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { engineFor, findEngine, startDynamoEngine } from '../../../src/testing/dynamodb/dynamo-engine.ts'

describe("the test kit's launcher for the DynamoDB emulator", () => {
  it.each(['http://127.0.0.1:9', 'localhost:8000'])(
    'throws if no DynamoDB answers at the configured endpoint %s',
    async (endpoint) => {
      const message = expect.stringContaining(`No DynamoDB answers at ${endpoint}`)
      await expect(startDynamoEngine(endpoint)).rejects.toMatchObject({ code: 'ENGINE_MISSING', message })
    },
  )

  it.each([
    ['darwin', 'arm64', '@dynoxide/darwin-arm64', 'dynoxide'],
    ['darwin', 'x64', '@dynoxide/darwin-x64', 'dynoxide'],
    ['linux', 'arm64', '@dynoxide/linux-arm64', 'dynoxide'],
    ['linux', 'x64', '@dynoxide/linux-x64', 'dynoxide'],
    ['win32', 'x64', '@dynoxide/win32-x64', 'dynoxide.exe'],
  ])('on %s %s, uses the binary from the npm package %s', (platform, arch, name, file) => {
    expect(engineFor(platform, arch)).toEqual({ package: name, file })
  })

  it('finds a binary that is nested in the node_modules of the dynoxide package', async () => {
    const project = await mkdtemp(join(tmpdir(), 'outbox-engine-'))
    const launcher = join(project, 'node_modules/dynoxide')
    const engine = engineFor(process.platform, process.arch)
    const folder = join(launcher, 'node_modules', engine.package)
    await mkdir(folder, { recursive: true })
    await Promise.all([launcher, folder].map((place) => writeFile(join(place, 'package.json'), '{}')))
    expect(findEngine([project])).toBe(join(await realpath(folder), engine.file))
    await rm(project, { recursive: true })
  })

  it("throws with installation instructions if the emulator's package is not installed", () => {
    const find = () => findEngine([tmpdir()])
    expect(find).toThrow(expect.objectContaining({ code: 'ENGINE_MISSING' }))
    expect(find).toThrow('npm install --save-dev dynoxide')
    expect(find).toThrow(`npm install --save-dev @dynoxide/${process.platform}-${process.arch}`)
    expect(find).toThrow('DYNAMODB_ENDPOINT=http://127.0.0.1:8000')
  })
})
