import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { getTsconfig, isFileIncluded, resolvePathAlias, type TsconfigResult } from 'get-tsconfig'
import { expect, inject, it } from 'vitest'
import { mergeTsconfigs } from '../../../src/console/loader/merge-tsconfigs.ts'

function save(folder: string, tsconfig: object): TsconfigResult {
  mkdirSync(folder, { recursive: true })
  writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify(tsconfig))
  return getTsconfig(folder, { typescriptVersion: false }) as TsconfigResult
}

/** Merges the compiler options of the root and of the package `mail`, and reads the result from another folder. */
function merge(ofRoot: object, ofPackage: object, include?: readonly string[]) {
  const folder = join(mkdtempSync(join(inject('testFiles'), 'tsconfig-')), 'repo')
  const root = save(folder, { compilerOptions: ofRoot, include })
  const own = save(join(folder, 'mail'), { compilerOptions: ofPackage })
  const merged = mergeTsconfigs(join(folder, 'mail/main.ts'), own, root)
  return { folder, merged: merged && save(join(folder, '../temporary'), merged) }
}

const DECORATORS = { experimentalDecorators: true }

it.each<[string, object, object, string[]?]>([
  ['the root compiles JSX and the package only preserves JSX', { jsx: 'react-jsx' }, { jsx: 'preserve' }],
  ['the package only has a newer target than the root', { target: 'es2020' }, { target: 'es2022' }],
  ['the root and the package both enable decorators', DECORATORS, DECORATORS],
  ['a package that the root excludes needs no special syntax', DECORATORS, {}, ['web']],
])('in a monorepo, `dev` needs no merged tsconfig if %s', (_, ofRoot, ofPackage, include) => {
  expect(merge(ofRoot, ofPackage, include).merged).toBeUndefined()
})

it.each<[string, object, object, object, string[]?]>([
  [
    "combines the root's JSX setting with the package's decorators",
    { jsx: 'react-jsx' },
    { ...DECORATORS, jsx: 'preserve' },
    { ...DECORATORS, jsx: 'react-jsx' },
  ],
  ["enables the package's JSX runtime", { jsx: 'preserve' }, { jsx: 'react-jsx' }, { jsx: 'react-jsx' }],
  [
    "keeps the legacy class fields of the package's older target",
    { target: 'esnext' },
    { target: 'ES2021' },
    { useDefineForClassFields: false },
  ],
  [
    "turns off the root's verbatimModuleSyntax",
    { verbatimModuleSyntax: true },
    DECORATORS,
    { verbatimModuleSyntax: false },
  ],
  ['enables decorators for a package that the root excludes', DECORATORS, DECORATORS, DECORATORS, ['web']],
])("merging a monorepo's root and package tsconfigs %s", (_, ofRoot, ofPackage, expected, include) => {
  expect(merge(ofRoot, ofPackage, include).merged?.config.compilerOptions).toMatchObject(expected)
})

it("the merged tsconfig keeps the root's path aliases and included files", () => {
  const paths = { '~/*': [`\${configDir}/lib/*`], db: ['./db.ts'] }
  const { folder, merged } = merge({ paths }, DECORATORS, ['.generated/*', '../shared'])
  const tsconfig = merged as TsconfigResult
  expect(resolvePathAlias(tsconfig, '~/name')).toEqual([join(folder, 'lib/name')])
  expect(resolvePathAlias(tsconfig, 'db')).toEqual([join(folder, 'db.ts')])
  for (const file of ['mail/main.ts', '.generated/model.ts', '../shared/model.ts'])
    expect(isFileIncluded(tsconfig, join(folder, file)), file).toBe(true)
})
