import { join } from 'node:path'
import { expect, it } from 'vitest'
import { folderOf, type Release } from '../../support/project/released.ts'
import { type Files, jsxRuntime, openWorkspace, SOURCES, tsconfig } from '../../support/workspace.ts'

const DECORATORS = tsconfig({ experimentalDecorators: true })
const jsx = (jsxImportSource: string) => tsconfig({ jsx: 'react-jsx', jsxImportSource })

/** The consumer's name shows how its own package and `lib` were compiled. */
const APP = {
  'app/name.tsx': "export const name = 'app'",
  'app/main.ts': `import { name } from './name'
    import { name as lib } from '../lib/name'
    export const options = { name: name + '-' + lib, handlers: [{ name: 'note', types: ['sent'] }] }`,
}

type Monorepo = { has: string; release: Release; files: Files; name: string; warns?: boolean }

const MONOREPOS: Monorepo[] = [
  {
    has: 'two decorator styles',
    release: '0.4.0',
    files: { 'app/tsconfig.json': DECORATORS, 'lib/tsconfig.json': {}, 'lib/name.ts': SOURCES.standard },
    name: 'app-standard',
  },
  {
    has: 'two JSX runtimes',
    release: '0.4.0',
    files: {
      ...jsxRuntime('preact'),
      'tsconfig.json': jsx('preact'),
      'app/tsconfig.json': jsx('hono'),
      'lib/name.tsx': SOURCES.jsx,
    },
    name: 'app-preact',
  },
  {
    has: 'an old target in one package, and class fields in another',
    release: '0.4.0',
    files: { 'app/tsconfig.json': tsconfig({ target: 'es2020' }), 'lib/name.ts': SOURCES.field },
    name: 'app-field',
  },
  {
    has: 'legacy decorators that only the root enables',
    release: '0.4.0',
    files: { 'tsconfig.json': DECORATORS, 'lib/tsconfig.json': {}, 'lib/name.ts': SOURCES.legacy },
    name: 'app-legacy',
    warns: true,
  },
  {
    has: 'an alias that works only as the root defines it',
    release: '0.4.0',
    files: {
      'tsconfig.json': tsconfig({ paths: { own: ['./lib/name.ts'] } }),
      'app/tsconfig.json': tsconfig({ paths: { own: ['./browser.ts'] } }),
      'app/browser.ts': 'export const name = window.name',
      'app/name.tsx': "export { name } from 'own'",
      'lib/name.ts': "export const name = 'root'",
    },
    name: 'root-root',
    warns: true,
  },
  {
    has: "legacy decorators that only the consumer's package enables",
    release: '0.5.0',
    files: { 'app/tsconfig.json': DECORATORS, 'app/name.tsx': SOURCES.parameter, 'lib/name.ts': SOURCES.legacy },
    name: 'parameter-legacy',
    warns: true,
  },
]

it.each(MONOREPOS)('`map` loads a monorepo with $has, as release $release did', async (monorepo) => {
  const { release, files, name, warns = false } = monorepo
  const { node } = openWorkspace({ ...APP, ...files })
  for (const version of [release, 'main'] as const) {
    const { stdout, stderr } = await node([join(folderOf(version), 'src/cli/bin.ts'), 'map', 'app/main.ts', '--json'])
    expect(stdout, version).toContain(`"${name}/note"`)
    expect(stderr.includes('set TSX_TSCONFIG_PATH')).toBe(warns && version === 'main')
  }
})
