import { mkdtempSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, inject, it } from 'vitest'
import { loadEnvFiles } from '../../../src/cli/env-files.ts'
import { compareWithPrevious } from '../../../src/cli/template/compare-templates.ts'
import { findParent } from '../../../src/cli/template/find-parent.ts'
import { readRoutes } from '../../../src/cli/template/read-routes.ts'
import { loadAdvice } from '../../../src/console/loader/loader.ts'
import { runCommand } from '../../support/command-line.ts'
import { openWorkspace } from '../../support/workspace.ts'

type Save = (text: string) => string | Buffer

const FORMS = {
  'a byte order mark': (text) => `\uFEFF${text}`,
  'CRLF and blank lines': (text) => `\r\n${text.replaceAll('\n', '\r\n')}\r\n\r\n`,
  'UTF-16 LE': (text) => Buffer.from(`\uFEFF${text}\r\n`, 'utf16le'),
  'UTF-16 BE': (text) => Buffer.from(`\uFEFF${text}`, 'utf16le').swap16(),
  'UTF-16 without a byte order mark': (text) => Buffer.from(text, 'utf16le'),
  'a fence': (text) => `\`\`\`json\n${text}\n\`\`\`\n`,
  'a fence of tildes': (text) => `\n~~~\n${text}\n~~~`,
  'a fence after a sentence': (text) => `Here is the file:\r\n\r\n\`\`\`\r\n${text}\r\n\`\`\``,
  'no content': () => '',
  'only white space': () => '\uFEFF \t\r\n',
} satisfies Record<string, Save>
type Form = keyof typeof FORMS

const CAUSES: Readonly<Partial<Record<Form, string>>> = {
  'UTF-16 without a byte order mark': 'contains NUL characters',
  'a fence': 'has a Markdown code fence',
  'a fence of tildes': 'has a Markdown code fence',
  'a fence after a sentence': 'has a Markdown code fence',
}

function save(name: string, content: string | Buffer): string {
  const path = join(mkdtempSync(join(inject('testFiles'), 'spoiled-')), name)
  writeFileSync(path, content)
  return path
}

const ROUTES = JSON.stringify([{ type: 'a', to: [{ kind: 'sqs', name: 'jobs' }] }], null, 2)

describe.each(Object.keys(FORMS) as Form[])('a file with %s', (form) => {
  const saved: Save = FORMS[form]
  const isEmpty = form === 'no content' || form === 'only white space'
  const causeInJson = isEmpty ? 'is empty' : CAUSES[form]
  const causeInCode = /^UTF-16 [LB]E/.test(form) ? 'is saved as UTF-16' : CAUSES[form]

  it('gives its routes, or an error with the cause', () => {
    const read = () => readRoutes([save('routes.json', saved(ROUTES))])
    if (causeInJson === undefined) expect(read().routes).toEqual(JSON.parse(ROUTES))
    else expect(read).toThrow(`routes.json ${causeInJson}`)
  })

  it('gives its variables, or an error with the cause', () => {
    const env = {}
    const load = () => loadEnvFiles([save('.env', saved('STAGE=dev'))], env)
    if (form === 'UTF-16 without a byte order mark') return expect(load).toThrow(`.env ${CAUSES[form]}`)
    load()
    expect(env).toEqual(isEmpty ? {} : { STAGE: 'dev' })
  })

  it('is compared as the previous template, or gets a warning with the cause', () => {
    const path = save('template.json', saved('{ "Resources": { "Jobs": { "Type": "AWS::SQS::Queue" } } }'))
    const { losses, warnings } = compareWithPrevious(path, { Resources: {}, Parameters: {}, Outputs: {} } as never, [])
    if (causeInJson === undefined) expect(losses).toMatchObject([{ name: 'Jobs' }])
    else expect(warnings).toEqual([expect.stringContaining(`template.json ${causeInJson}`)])
  })

  it.each(['app.ts', 'tsconfig.json', 'base.json'])('is named as %s if a load fails, unless it can be read', (name) => {
    const files = { 'app.ts': 'export {}', 'tsconfig.json': '{ "extends": "./base.json" }', 'base.json': '{}' }
    const { folder } = openWorkspace(files)
    writeFileSync(join(folder, name), saved(files[name as keyof typeof files]))
    const advice = loadAdvice(join(folder, 'app.ts'), "Cannot find package '@app/events'")
    expect(advice).toEqual(causeInCode === undefined ? [] : [expect.stringContaining(`${name} ${causeInCode}`)])
  })
})

it.each<Form>(['a byte order mark', 'CRLF and blank lines', 'UTF-16 LE', 'UTF-16 BE'])(
  'a parent template with %s is found',
  async (form) => {
    const file = save(
      'parent.yaml',
      FORMS[form]('Resources:\n  Outbox:\n    Properties:\n      TemplateURL: outbox.json'),
    )
    expect(await findParent(join(file, '../outbox.json'))).toMatchObject({ file })
  },
)

it.each([
  ['[\n{ "to": [] },\n]', '(line 2). JSON allows no trailing commas.'],
  ["[\n// it's mine\n]", '(line 2). JSON allows no comments.'],
  ['[\n{ to: [] }]', '(line 2 column 3). JSON needs straight double quotes around each name and text.'],
  ['[{ "type":\n“a” }]', '(line 2). JSON needs straight double quotes around each name and text.'],
  ['[\n\u00a0{}]', '(line 2). It has an invisible character, such as a no-break space.'],
  ['[{ "to": [', 'JSON. It is cut off, or lacks a closing bracket.'],
  ['[{ "type": "//, ]" }\n{}]', '(line 2 column 1).'],
])('the error for the routes %j ends with its own cause', (text, ending) => {
  expect(() => readRoutes([save('routes.json', text)])).toThrow(new RegExp(`${RegExp.escape(ending)}$`))
})

it('a fence in a comment is not blamed if a load fails', () => {
  const { folder } = openWorkspace({ 'app.ts': '/* Start it with:\n```sh\nnpm run dev\n```\n*/\nexport {}' })
  expect(loadAdvice(join(folder, 'app.ts'), 'TABLE is not set', ['Pass --env-file.'])).toEqual(['Pass --env-file.'])
})

it('`map` names a tsconfig.json in UTF-16, whose alias it could not find', async () => {
  const { folder } = openWorkspace({ 'app.ts': "import '@app/events'", 'events.ts': 'export {}' })
  const config = JSON.stringify({ compilerOptions: { paths: { '@app/*': ['./*'] } } })
  writeFileSync(join(folder, 'tsconfig.json'), FORMS['UTF-16 LE'](config))
  const { code, err } = await runCommand(['map', join(folder, 'app.ts')])
  expect([code, err]).toEqual([2, expect.stringContaining('tsconfig.json is saved as UTF-16')])
})
