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

it.each<[object, object, string[]?]>([
  [{ jsx: 'react-jsx' }, { jsx: 'preserve' }],
  [{ target: 'es2020' }, { target: 'es2022' }],
  [DECORATORS, DECORATORS],
  [DECORATORS, {}, ['web']],
])(
  "no merged tsconfig is built if a monorepo's root tsconfig is enough: root %j, package %j",
  (ofRoot, ofPackage, include) => {
    expect(merge(ofRoot, ofPackage, include).merged).toBeUndefined()
  },
)

it.each<[object, object, object, string[]?]>([
  [{ jsx: 'react-jsx' }, { ...DECORATORS, jsx: 'preserve' }, { ...DECORATORS, jsx: 'react-jsx' }],
  [{ jsx: 'preserve' }, { jsx: 'react-jsx' }, { jsx: 'react-jsx' }],
  [{ target: 'esnext' }, { target: 'ES2021' }, { useDefineForClassFields: false }],
  [{ verbatimModuleSyntax: true }, DECORATORS, { verbatimModuleSyntax: false }],
  [DECORATORS, DECORATORS, DECORATORS, ['web']],
])(
  'the merged tsconfig enables the syntax that a monorepo package needs: root %j, package %j',
  (ofRoot, ofPackage, expected, include) => {
    expect(merge(ofRoot, ofPackage, include).merged?.config.compilerOptions).toMatchObject(expected)
  },
)

it("the merged tsconfig keeps the root's path aliases and included files", () => {
  const paths = { '~/*': [`\${configDir}/lib/*`], db: ['./db.ts'] }
  const { folder, merged } = merge({ paths }, DECORATORS, ['.generated/*', '../shared'])
  const tsconfig = merged as TsconfigResult
  expect(resolvePathAlias(tsconfig, '~/name')).toEqual([join(folder, 'lib/name')])
  expect(resolvePathAlias(tsconfig, 'db')).toEqual([join(folder, 'db.ts')])
  for (const file of ['mail/main.ts', '.generated/model.ts', '../shared/model.ts'])
    expect(isFileIncluded(tsconfig, join(folder, file)), file).toBe(true)
})
