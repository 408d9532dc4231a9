import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'

/*
 * Exports what each entry returns, as a library with `declaration` does. The compiler must be able to name those types.
 * Each entry is compiled alone, because it could otherwise borrow a name from another one.
 */

/** Values that the results and callbacks of an entry lead to. */
const FURTHER: Readonly<Record<string, readonly string[]>> = {
  '.': ['spread(entry.createOutbox().transact({}))', 'entry.defineEvent({ type: "a", schema: any }).create(any)'],
  './consumer': [
    '(ctx: entry.HandlerContext) => ctx.commit([])',
    '(ctx: entry.HandlerContext) => spread(ctx.commit([]))',
    '(ctx: entry.HandlerContext) => spread(ctx)',
    '(handle: entry.Around) => parameters(handle)',
    'entry.createConsumer(any)(any, any)',
  ],
  './worker': ['entry.createClaimer(any).claim(any)', '(options: entry.WorkerOptions) => parameters(options.around!)'],
  './testing': ['(aws: entry.LocalAws) => spread(aws.runHandler(any, any))'],
  './functions': ['entry.createFunctions({}).relay(any, any)', 'entry.createFunctions({}).sweeper(any, any)'],
  './cdk': [
    'new entry.SqsDestination(any).bind(any)',
    'new entry.TransactionalOutbox(any, "").addConsumer("", any).outline',
  ],
}
/** The members of their results are internal. */
const OPAQUE = ['createLedger', 'processFunction']
const HELPERS = `declare const any: any
declare function result<F>(value: F): F extends (...args: any) => infer Result ? Result : F
declare function spread<T>(value: T): { [Key in keyof Awaited<T>]: Awaited<T>[Key] }
declare function parameters<P extends unknown[]>(value: (...args: P) => unknown): P`

const read = (path: string): string => readFileSync(`../node_modules/dynamodb-outbox/${path}`, 'utf8')
const { './package.json': _, ...entries } = JSON.parse(read('package.json')).exports
const compilerOptions = { declaration: true, emitDeclarationOnly: true, skipLibCheck: true }
writeFileSync('library.json', JSON.stringify({ extends: './tsconfig.json', compilerOptions, files: ['library.ts'] }))

const errors = Object.keys(entries).flatMap((path) => {
  const names = /^export \{.*\};$/m.exec(read(entries[path].import.default))?.[0].match(/\w+(?=,| \})/g)
  assert(names, `${path} exports values`)
  const values = [
    ...names.map((name) => `result(entry.${name})`),
    ...names.filter((name) => !OPAQUE.includes(name)).map((name) => `spread(result(entry.${name}))`),
    ...(FURTHER[path] ?? []),
  ]
  const lines = values.map((value, n) => `export const ${value.replace(/\W+/g, '_')}${n} = ${value}`)
  writeFileSync(
    'library.ts',
    [`import * as entry from 'dynamodb-outbox${path.slice(1)}'`, HELPERS, ...lines].join('\n'),
  )
  const { status, stdout } = spawnSync('tsc', ['-p', 'library.json'], { encoding: 'utf8' })
  return status === 0 ? [] : `${path}\n${stdout}`
})
assert(errors.length === 0, errors.join('\n'))
