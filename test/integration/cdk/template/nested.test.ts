import { mkdir, mkdtemp, readFile, symlink, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { afterEach, beforeAll, beforeEach, expect, inject, it } from 'vitest'
import { ensureTemplates } from '../../../support/cdk/cdk.ts'
import { runCommand } from '../../../support/command-line.ts'
import { upTo } from '../../../support/up-to.ts'

const ROOT = process.cwd()
const LOCAL = 'TemplateURL: infra/template.json'

beforeAll(() => ensureTemplates())
beforeEach(async () => process.chdir(await mkdtemp(join(inject('testFiles'), 'nested-'))))
afterEach(() => process.chdir(ROOT))

const yaml = (...lines: string[]) =>
  `Resources:\n  Outbox:\n    Properties:\n${lines.map((line) => `      ${line}\n`).join('')}`
const asset = (path = 'infra/template.json') =>
  `${yaml(`TemplateURL: ${path}`)}    Metadata:\n      aws:asset:path: ${path}\n      aws:asset:property: TemplateURL\n`
const json = (Parameters: object, Metadata?: object) =>
  JSON.stringify({
    Resources: { Outbox: { Properties: { TemplateURL: 'infra/template.json', Parameters }, Metadata } },
  })
const upload = (file: string, property = 'Code') => ({ 'aws:asset:path': file, 'aws:asset:property': property })

async function write(files: Record<string, string>, folder = 'infra/', args: string[] = []) {
  for (const [name, text] of Object.entries(files)) {
    await mkdir(dirname(name), { recursive: true })
    await writeFile(name, text)
  }
  const { code, out, err } = await runCommand(['template', '--out', folder, ...args])
  expect(code, err).toBe(0)
  const { Parameters, Resources } = JSON.parse(await readFile(join(folder, 'template.json'), 'utf8'))
  expect(Parameters).toMatchObject({ CodeBucket: { Type: 'String' }, CodeFolder: { Type: 'String' } })
  const ids = Object.keys(Resources).filter((id) => Resources[id].Metadata)
  const uploads = Object.fromEntries(ids.map((id) => [id.replace(/[0-9A-F]{8}$/, ''), Resources[id].Metadata]))
  return { out, err, uploads, defaults: [Parameters.CodeBucket.Default, Parameters.CodeFolder.Default] }
}

it("SAM is told to upload the package's code but not the consumer's, and nobody can own the default bucket", async () => {
  const { uploads, defaults } = await write({ 'template.yaml': asset() }, 'infra/', ['--verify'])
  expect(defaults).toEqual([expect.stringMatching(/^amzn-s3-demo-/), 'unset'])
  expect(uploads).toEqual({
    OutboxRelay: upload('relay.zip'),
    OutboxSweeper: upload('sweeper.zip'),
    OutboxVerifier: upload('verifier.zip'),
  })
})

it("SAM uploads the layer with the routes, but no consumer whose name is like one of the package's files", async () => {
  const types = upTo(200).map((n) => `order.passed-station-${n}`)
  const code = ['relay', 'mail-relay'].map(
    (name, n) => `export const consumer${n} = ${JSON.stringify({ name, handlers: [{ name: 'all', types }] })}`,
  )
  const { uploads, out } = await write({ 'template.yaml': asset(), 'c.mjs': code.join('\n') }, 'infra/', ['c.mjs'])
  expect(uploads).toEqual({
    OutboxRelay: upload('relay.zip'),
    OutboxSweeper: upload('sweeper.zip'),
    OutboxVerifier: upload('verifier.zip'),
    OutboxRelayRoutesLayer: upload(basename(out.trim().split('\n').at(-1) ?? ''), 'Content'),
  })
})

it.each([
  ['quotes', 'template.yml', asset("'./infra/template.json'"), 'infra'],
  ['comments', 'template.yaml', asset('infra/template.json  # generated'), './infra'],
  ['the line ends of Windows', 'template.yaml', asset().replaceAll('\n', '\r\n'), 'infra'],
  ['a left-over parameter', 'template.yaml', `${asset()}Parameters:\n  CodeBucket: { Type: String }`, 'infra'],
  ['flow style', 'shop.template', `${yaml(LOCAL)}    Metadata: { 'aws:asset:path': infra/template.json }`, 'infra'],
  ['JSON', 'template.json', json({}, upload('infra/template.json', 'TemplateURL')), 'infra'],
  ['a # in a string', 'template.json', json({ Note: 'see #1' }, upload('infra/template.json', 'TemplateURL')), 'infra'],
  ['a deep output folder', 'sam.yaml', asset('build/my outbox/template.json'), 'build/my outbox'],
  ['a folder of its own', join('shop', 'template.yaml'), asset(), 'shop/infra'],
  ['the same folder', join('infra', 'app.yaml'), asset('template.json'), 'infra'],
])('a parent template with %s is found', async (_, file, text, folder) => {
  const { uploads, err } = await write({ [file]: text }, folder)
  expect(Object.keys(uploads)).toEqual(['OutboxRelay', 'OutboxSweeper', 'OutboxVerifier'])
  expect(err).toContain(`${file} nests this template`)
})

it.each<[string, Record<string, string>]>([
  ['nothing nests it', {}],
  ['its parent passes a bucket', { 'template.yaml': yaml(LOCAL, 'Parameters:', '  CodeBucket: my-code') }],
  ['its parent passes a bucket in JSON', { 'template.json': json({ CodeBucket: 'my-code' }) }],
  ['the bucket follows a # in a string', { 'template.json': json({ Note: 'see #1', CodeBucket: 'my-code' }) }],
  ['its parent takes it from S3', { 'template.yaml': yaml('TemplateURL: https://s3.example/infra/template.json') }],
  ['another template is nested', { 'template.yaml': asset('other/infra/template.json') }],
  ['only a packaged template names it', { 'packaged.yaml': asset().replace('URL: ', 'URL: https://s3.example/') }],
  ['only a comment nests it', { 'template.yaml': asset().replace(/^/gm, '# ') }],
  ['only a file that is too large for a template nests it', { 'data.yaml': asset().padEnd(2 ** 20 + 1) }],
  ['only a manual nests it', { 'README.md': asset() }],
])('a template takes its code from CodeBucket, which is required, if %s', async (_, files) => {
  const { uploads, defaults, err } = await write(files)
  expect({ uploads, defaults, err }).toEqual({ uploads: {}, defaults: [undefined, undefined], err: '' })
})

it.each([
  ['no parameters', yaml(LOCAL), 'TemplateURL'],
  ['included parameters', yaml(LOCAL, 'Parameters: !Transform { Name: AWS::Include }'), 'TemplateURL'],
  [
    'another bucket',
    yaml(LOCAL, 'Parameters: { SourceCodeBucket: b, CodeBucketName: b }', '# CodeBucket: b'),
    'TemplateURL',
  ],
  ['a serverless application', yaml('Location: infra/template.json'), 'Location'],
])('a parent with %s gets the upload only after it follows the warning', async (_, parent, property) => {
  const { uploads, defaults, err } = await write({ 'shop/a.yaml': parent, 'shop/b.json': '{}' }, 'shop/infra')
  expect({ uploads, defaults }).toEqual({ uploads: {}, defaults: [undefined, undefined] })
  const [, metadata = ''] = /^warning: shop.a.yaml passes no CodeBucket.*?(\{.*\})\n$/.exec(err) ?? []
  expect(JSON.parse(metadata)).toEqual(upload('infra/template.json', property))

  const again = await write({ 'shop/a.yaml': `${parent}    Metadata: ${metadata}` }, 'shop/infra', ['--yes'])
  expect(Object.keys(again.uploads)).toEqual(['OutboxRelay', 'OutboxSweeper', 'OutboxVerifier'])
  expect(again.err).not.toContain('passes no CodeBucket')
})

it('an old copy of the parent does not hide the one that asks for the upload', async () => {
  const { err } = await write({ 'old.yaml': yaml(LOCAL), 'infra/app.yaml': asset('template.json') })
  expect(err).toContain('app.yaml nests this template')
})

it.each([
  [[], true],
  [['c.mjs'], true],
  [['c.mjs', '--routes', 'routes.json'], true],
  [['c.mjs', '--own-functions'], false],
  [['--routes', 'routes.json'], false],
])("with %j, there is a warning that SAM does not upload a consumer's code: %s", async (args, warns) => {
  const files = {
    'template.yaml': asset(),
    'c.mjs': "export const mail = { name: 'mail', handlers: [{ name: 'all', types: ['order.placed'] }] }",
    'routes.json': JSON.stringify([{ to: [{ kind: 'sqs', name: 'jobs' }] }]),
  }
  const { err } = await write(files, 'infra/', [...args, '--json'])
  expect(err).toMatch(warns ? /^warning: SAM does not upload the code of consumers.*\n$/ : /^$/)
})

it('files that cannot be read do not hide the parent template', async () => {
  await symlink('gone', 'a.yaml', 'junction')
  await mkdir('b.json')
  expect((await write({ 'template.yaml': asset() })).err).toContain('template.yaml nests this template')
})

it.each<[string, Record<string, string>, boolean]>([
  ['nothing nests it', {}, true],
  ['its parent asks for the upload', { 'template.yaml': asset() }, false],
  ['its parent passes a bucket', { 'template.json': json({ CodeBucket: 'my-code' }) }, false],
  ['its parent passes no bucket', { 'template.yaml': yaml(LOCAL) }, false],
])('a large template needs --s3-bucket only on its own: %s', async (_, parent, warns) => {
  const code = upTo(6).map((n) => `export const c${n} = { name: 'c${n}', handlers: [{ name: 'all', types: ['a'] }] }`)
  const { err } = await write({ ...parent, 'c.mjs': code.join('\n') }, 'infra/', ['c.mjs', '--own-functions'])
  expect(err.includes('--s3-bucket')).toBe(warns)
})

it.each([
  ['a.json', 'b.yaml'],
  ['b.json', 'a.yaml'],
])('%s, which passes a bucket, does not hide the warning about %s', async (withBucket, without) => {
  const { err } = await write({ [withBucket]: json({ CodeBucket: 'my-code' }), [without]: yaml(LOCAL) })
  expect(err).toContain(`${without} passes no CodeBucket`)
})
