import { mkdir, mkdtemp, readFile, symlink, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { afterEach, beforeAll, beforeEach, expect, inject, it } from 'vitest'
import { ensureTemplates } from '../../support/cdk.ts'
import { runCommand } from '../../support/command-line.ts'
import { upTo } from '../../support/up-to.ts'

const ROOT = process.cwd()
const LOCAL = 'TemplateURL: infra/template.json'
const INCLUDE = { Name: 'AWS::Include', Parameters: { Location: 's3://my-code/part.yaml' } }
const MACRO = `Fn::Transform: ${JSON.stringify(INCLUDE)}`
const API = `  Api:\n    Properties:\n      DefinitionBody:\n        ${MACRO}\n`
const DECLARED = 'Parameters:\n  CodeBucket:\n    Type: String\n'

beforeAll(() => ensureTemplates())
beforeEach(async () => process.chdir(await mkdtemp(join(inject('testFiles'), 'nested-'))))
afterEach(() => process.chdir(ROOT))

const yaml = (...lines: string[]) =>
  `Resources:\n  Outbox:\n    Properties:\n${lines.map((line) => `      ${line}\n`).join('')}`
const json = (Parameters: object) =>
  JSON.stringify({ Resources: { Outbox: { Properties: { TemplateURL: 'infra/template.json', Parameters } } } })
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
  const { uploads, defaults } = await write({ 'template.yaml': yaml(LOCAL) }, 'infra/', ['--verify'])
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
  const { uploads, out } = await write({ 'template.yaml': yaml(LOCAL), 'c.mjs': code.join('\n') }, 'infra/', ['c.mjs'])
  expect(uploads).toEqual({
    OutboxRelay: upload('relay.zip'),
    OutboxSweeper: upload('sweeper.zip'),
    OutboxRelayRoutesLayer: upload(basename(out.trim().split('\n').at(-1) ?? ''), 'Content'),
  })
})

it.each([
  ['quotes', 'template.yml', yaml("TemplateURL: './infra/template.json'"), 'infra'],
  ['comments', 'template.yaml', yaml(`${LOCAL}  # generated`, '# CodeBucket: my-code'), './infra'],
  ['the line ends of Windows', 'template.yaml', yaml(LOCAL).replaceAll('\n', '\r\n'), 'infra'],
  ['another bucket', 'template.yaml', `${yaml(LOCAL)}  SourceCodeBucket: { Type: AWS::S3::Bucket }`, 'infra'],
  ['a left-over parameter', 'template.yaml', DECLARED + yaml(LOCAL), 'infra'],
  ['a resource named CodeBucket', 'template.yaml', `${yaml(LOCAL)}  CodeBucket: { Type: AWS::S3::Bucket }`, 'infra'],
  ['an included OpenAPI file', 'template.yaml', yaml(LOCAL) + API, 'infra'],
  ['flow style', 'template.yaml', yaml(`{ ${LOCAL} }`), 'infra'],
  ['a serverless application', 'shop.template', yaml('Location: infra/template.json'), 'infra'],
  ['JSON', 'template.json', json({}), 'infra'],
  ['a # in a string', 'template.json', json({}).replace('{', '{"Description":"Shop #1",'), 'infra'],
  ['a deep output folder', 'sam.yaml', yaml('TemplateURL: build/my outbox/template.json'), 'build/my outbox'],
  ['a folder of its own', join('shop', 'template.yaml'), yaml(LOCAL), 'shop/infra'],
  ['the same folder', join('infra', 'app.yaml'), yaml('TemplateURL: template.json'), 'infra'],
])('a parent template with %s is found', async (_, file, text, folder) => {
  const { uploads, err } = await write({ [file]: text }, folder)
  expect(Object.keys(uploads)).toEqual(['OutboxRelay', 'OutboxSweeper'])
  expect(err).toContain(`${file} nests this template`)
})

it.each<[string, Record<string, string>]>([
  ['nothing nests it', {}],
  ['its parent passes a bucket', { 'template.yaml': yaml(LOCAL, 'Parameters:', '  CodeBucket: my-code') }],
  ['its parent passes a bucket in JSON', { 'template.json': json({ CodeBucket: 'my-code' }) }],
  ['the bucket follows a # in a string', { 'template.json': json({ Note: 'see #1', CodeBucket: 'my-code' }) }],
  [
    'its parent passes on a parameter',
    { 'a.yaml': DECLARED + yaml(LOCAL, 'Parameters:', '  CodeBucket:', '    Ref: CodeBucket') },
  ],
  ['its parent includes the parameters', { 'template.yaml': yaml(LOCAL, 'Parameters:', `  ${MACRO}`) + API }],
  ['its parent includes them in JSON', { 'template.json': json({ 'Fn::Transform': INCLUDE }) }],
  [
    'its parent includes them with a tag',
    { 'a.yaml': yaml(LOCAL, `Parameters: !Transform ${JSON.stringify(INCLUDE)}`) },
  ],
  ['the first of two parents passes a bucket', { 'a.json': json({ CodeBucket: 'my-code' }), 'b.json': json({}) }],
  ['the second of two parents passes a bucket', { 'a.json': json({}), 'b.json': json({ CodeBucket: 'my-code' }) }],
  ['its parent takes it from S3', { 'template.yaml': yaml('TemplateURL: https://s3.example/infra/template.json') }],
  ['another template is nested', { 'template.yaml': yaml('TemplateURL: other/infra/template.json') }],
  ['only a comment nests it', { 'template.yaml': yaml(`# ${LOCAL}`) }],
  ['only a file that is too large for a template nests it', { 'data.yaml': yaml(LOCAL).padEnd(2 ** 20 + 1) }],
  ['only a manual nests it', { 'README.md': yaml(LOCAL) }],
])('a template takes its code from CodeBucket, which is required, if %s', async (_, files) => {
  const { uploads, defaults, err } = await write(files)
  expect({ uploads, defaults, err }).toEqual({ uploads: {}, defaults: [undefined, undefined], err: '' })
})

it.each([
  [[], true],
  [['c.mjs'], true],
  [['c.mjs', '--routes', 'routes.json'], true],
  [['c.mjs', '--own-functions'], false],
  [['--routes', 'routes.json'], false],
])("with %j, there is a warning that SAM does not upload a consumer's code: %s", async (args, warns) => {
  const files = {
    'template.yaml': yaml(LOCAL),
    'c.mjs': "export const mail = { name: 'mail', handlers: [{ name: 'all', types: ['order.placed'] }] }",
    'routes.json': JSON.stringify([{ to: [{ kind: 'sqs', name: 'jobs' }] }]),
  }
  const { err } = await write(files, 'infra/', [...args, '--json'])
  expect(err.includes('warning: template.yaml passes no CodeBucket')).toBe(warns)
})

it('files that cannot be read do not hide the parent template', async () => {
  await symlink('gone', 'a.yaml', 'junction')
  await mkdir('b.json')
  expect((await write({ 'template.yaml': yaml(LOCAL) })).err).toContain('template.yaml nests this template')
})

it('a bucket in a template that does not nest the outbox does not count', async () => {
  const other = yaml('TemplateURL: other.json', 'Parameters:', '  CodeBucket: my-code')
  expect((await write({ 'a.yaml': other, 'b.yaml': yaml(LOCAL) })).err).toContain('b.yaml nests this template')
})
