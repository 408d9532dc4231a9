import { existsSync } from 'node:fs'
import { isBuiltin, type ResolveFnOutput, type ResolveHookSync } from 'node:module'
import { dirname, extname, resolve } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import type * as Esbuild from 'esbuild'
import { isFileIncluded } from 'get-tsconfig'
import { isDependency, isReadingTsconfig, isTypeScript, nearestOptions, tsconfigOf } from './tsconfig-of.ts'

/** Relative paths and URLs, to which no tsconfig applies. */
const NEVER_AN_ALIAS = /^(\.\.?([\\/]|$)|file:|data:)/
/** With these loaders, esbuild finds the imported file but does not follow its imports. */
const EMPTY_LOADERS = Object.fromEntries(
  ['.ts', '.tsx', '.mts', '.cts', '.js', '.jsx', '.mjs', '.cjs', '.json', '.node'].map((one) => [
    one,
    'empty' as const,
  ]),
)

/**
 * Returns a Node hook that resolves an import to the file that esbuild finds. If esbuild finds none, tsx decides, with
 * the aliases of the working directory's tsconfig.
 */
export function createResolveHook(esbuild: typeof Esbuild): ResolveHookSync {
  const found = new Map<string, string | undefined>()
  const rootMayHaveAliases = mayHaveAliases(process.cwd())
  const find = (request: Request): string | undefined =>
    rootMayHaveAliases || mayHaveAliases(request.folder) ? askEsbuild(esbuild, request) : undefined

  return (specifier, context, next) => {
    if (isReadingTsconfig()) return next(specifier, context)

    const importer = context.parentURL?.startsWith('file:') ? fileURLToPath(context.parentURL) : undefined
    if (importer === undefined || isDependency(importer) || isBuiltin(specifier) || NEVER_AN_ALIAS.test(specifier))
      return next(specifier, context)

    const request = { specifier, folder: dirname(importer), conditions: [...context.conditions] }
    const key = JSON.stringify(request)
    if (!found.has(key)) found.set(key, find(request))
    const path = found.get(key)
    if (path === undefined) return next(specifier, context)

    const url = pathToFileURL(path).href
    const usual = unlessMissing(() => next(specifier, context))
    if (usual?.url === url) return usual
    // An alias must not lead from the output of tsc to a package's sources, which would lose their decorator metadata.
    if (usual !== undefined && !isTypeScript(usual.url) && isTypeScript(path) && !isSource(importer)) return usual
    return next(request.conditions.includes('require') ? path : url, context)
  }
}

type Request = { readonly specifier: string; readonly folder: string; readonly conditions: string[] }

function mayHaveAliases(folder: string): boolean {
  const options = nearestOptions(folder)
  return options === undefined || 'paths' in options || 'baseUrl' in options
}

function askEsbuild(esbuild: typeof Esbuild, { specifier, folder, conditions }: Request): string | undefined {
  const contents = `${conditions.includes('require') ? 'require' : 'import'}(${JSON.stringify(specifier)})`
  try {
    const { metafile } = esbuild.buildSync({
      stdin: { contents, resolveDir: folder },
      absWorkingDir: folder,
      platform: 'node',
      conditions,
      mainFields: ['main'],
      // An alias can also name a text file.
      loader: { ...EMPTY_LOADERS, [extname(specifier) || '.js']: 'empty' },
      bundle: true,
      metafile: true,
      write: false,
      logLevel: 'silent',
    })

    const [imported] = metafile.inputs['<stdin>']?.imports ?? []
    const path = imported && resolve(folder, imported.path)
    // esbuild also reports URLs, and keeps the query of an import.
    return path !== undefined && existsSync(path) ? path : undefined
  } catch {
    return undefined
  }
}

function unlessMissing(find: () => ResolveFnOutput): ResolveFnOutput | undefined {
  try {
    return find()
  } catch {
    return undefined
  }
}

function isSource(file: string): boolean {
  if (isTypeScript(file)) return true
  const tsconfig = tsconfigOf(dirname(file))
  return tsconfig !== undefined && isFileIncluded(tsconfig, file)
}
