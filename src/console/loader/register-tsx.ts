/*
 * Registers the tsx loader in a child process, before that process loads a user's file. The query string of this
 * module's URL identifies the user's file and the project's copy of tsx.
 *
 * tsx reads only the `tsconfig.json` in the working directory. esbuild, which bundles the deployed function, reads the
 * `tsconfig.json` nearest to each file. In a monorepo these differ, so this module also applies the nearest one.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import module, { type ResolveHookSync } from 'node:module'
import { tmpdir } from 'node:os'
import { dirname, isAbsolute, join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { isFileIncluded, resolvePathAlias, type TsconfigResult } from 'get-tsconfig'
import { mergeTsconfigs } from './merge-tsconfigs.ts'
import { isTypeScript, tsconfigOf } from './tsconfig-of.ts'

const { file = '', tsx = '' } = Object.fromEntries(new URL(import.meta.url).searchParams)
const root = tsconfigOf(process.cwd())
const tsconfigs = new Map<string, TsconfigResult | undefined>()

/**
 * Returns the `tsconfig.json` nearest to a file. Returns undefined if there is none, or if it is the working
 * directory's tsconfig, which tsx already applies.
 */
function packageTsconfigOf(path: string): TsconfigResult | undefined {
  const folder = dirname(path)
  if (!tsconfigs.has(folder)) tsconfigs.set(folder, tsconfigOf(folder))
  const nearest = tsconfigs.get(folder)
  return nearest?.path === root?.path ? undefined : nearest
}

/**
 * Imports tsx with the given tsconfig. This needs a temporary file, because tsx reads its settings only from disk, at
 * import time.
 */
async function importTsxWith(tsconfig: object): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), 'dynamodb-outbox-'))
  const path = join(folder, 'tsconfig.json')
  try {
    writeFileSync(path, JSON.stringify(tsconfig))
    process.env['TSX_TSCONFIG_PATH'] = path
    await import(tsx)
  } finally {
    delete process.env['TSX_TSCONFIG_PATH']
    rmSync(folder, { recursive: true })
  }
}

/**
 * Returns the candidate files for an import such as `@app/orders`, using `paths` and `baseUrl` from the importing
 * package's tsconfig.
 */
function aliasTargets(specifier: string, importer: string): readonly string[] {
  if (module.isBuiltin(specifier) || isAbsolute(specifier) || /[\\/]node_modules[\\/]/.test(importer)) return []
  const tsconfig = packageTsconfigOf(importer)
  // Apply path aliases only to imports in source files. In compiled JavaScript, an alias could redirect a package
  // import to that package's TypeScript sources.
  if (tsconfig === undefined || !(isTypeScript(importer) || isFileIncluded(tsconfig, importer))) return []
  try {
    return resolvePathAlias(tsconfig, specifier).filter((path) => !/\.d\.[cm]?ts$/.test(path))
  } catch {
    // The tsconfig's `paths` option is invalid. Ignore it, so that imports which use no alias still work.
    return []
  }
}

/**
 * A Node module resolution hook that tries the path aliases of the importing file's package. If none resolves, it
 * defers to tsx, which tries the root tsconfig's aliases and `node_modules`.
 */
const resolve: ResolveHookSync = (specifier, context, next) => {
  const { parentURL = '', conditions } = context
  const targets = parentURL.startsWith('file:') ? aliasTargets(specifier, fileURLToPath(parentURL)) : []
  for (const path of targets) {
    try {
      return next([...conditions].includes('require') ? path : pathToFileURL(path).href, context)
    } catch {
      // Try the next candidate. Misses are normal: an alias can have several targets, and `baseUrl` yields a candidate
      // for every import.
    }
  }
  return next(specifier, context)
}

const own = packageTsconfigOf(file)
const merged = own && mergeTsconfigs(file, own, root)
await (merged === undefined ? import(tsx) : importTsxWith(merged))
// `registerHooks` exists only in Node.js 22.15 and later.
module.registerHooks?.({ resolve })
