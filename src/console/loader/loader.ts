import { realpathSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, extname, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { MAX_STARTS } from '../../testing/lambda/failed-start.ts'
import { isTypeScript, nearestConfig, tsconfigOf, withBases } from './tsconfig-of.ts'
import { readUserFile } from './user-file.ts'

type NodeArguments = readonly string[]

const urlOf = (name: string): string => new URL(name + extname(new URL(import.meta.url).pathname), import.meta.url).href
const TEXT = urlOf('register-text')
/** Outside a bundle, Handlebars makes `require` return a function for these files. Code that expects text then fails. */
const HANDLEBARS_AS_TEXT = `${TEXT}?always=.hbs&always=.handlebars`

/** Returns the ways to load a user's file, in the order in which to try them. */
export function loadersOf(file: string): readonly [NodeArguments, ...NodeArguments[]] {
  const [first, ...others] = compilersOf(file)
  const hasHandlebars = findPackage('handlebars', resolve(file)) !== undefined
  return [
    [...first, '--import', TEXT],
    ...others.map((compiler) => [...compiler, '--import', TEXT]),
    ...(hasHandlebars ? [[...first, '--import', HANDLEBARS_AS_TEXT]] : []),
  ]
}

/**
 * Returns the ways to compile a user's file. Without `tsx` in the project, the only way is Node's limited TypeScript
 * support.
 *
 * The first way follows esbuild. The others are for projects that are built with one tsconfig for all packages. Only
 * running the code can tell: a legacy decorator also compiles as a standard one, and then throws.
 */
function compilersOf(file: string): readonly [NodeArguments, ...NodeArguments[]] {
  const tsx = findTsx(file)
  if (tsx === undefined) return [[]]

  const plainTsx = ['--import', tsx]
  if (process.env['TSX_TSCONFIG_PATH'] || findPackage('esbuild', tsx) === undefined) return [plainTsx]

  const entry = realpathSync(file)
  const register = urlOf('register-tsx')
  const using = (tsconfig: 'nearest' | 'shared'): NodeArguments => [
    '--import',
    `${register}?${new URLSearchParams({ tsx, file: entry, tsconfig })}`,
  ]

  const hasOwnTsconfig = nearestConfig(dirname(entry)) !== nearestConfig(process.cwd())
  return [using('nearest'), using('shared'), ...(hasOwnTsconfig ? [plainTsx] : [])]
}

/**
 * Returns the loader to use after the first one has failed, or undefined if none works. Start-up code can fail only for
 * a while, so the first loader gets further starts, and one more before a fallback takes the credit.
 */
export async function findWorkingLoader(
  [first, ...fallbacks]: ReturnType<typeof loadersOf>,
  works: (loader: NodeArguments) => Promise<boolean>,
): Promise<NodeArguments | undefined> {
  for (const fallback of fallbacks) if (await works(fallback)) return (await works(first)) ? first : fallback
  for (let starts = 1; starts < MAX_STARTS; starts += 1) if (await works(first)) return first
  return undefined
}

/** The warning for a file that only a later one of its loaders could load. */
export function fallbackWarning(file: string, loader: NodeArguments): string {
  if (loader.includes(HANDLEBARS_AS_TEXT))
    return `${file} failed to load with the require hook of Handlebars, so its templates were loaded as text. To skip that hook, import the templates before handlebars.`
  return `${file} failed to load with each file's nearest tsconfig.json, which esbuild would use. It was loaded with one tsconfig for all files. If your build does that too, set TSX_TSCONFIG_PATH to its tsconfig.`
}

function findTsx(file: string): string | undefined {
  return findPackage('tsx', resolve(file))
}

function findPackage(name: string, importer: string): string | undefined {
  try {
    return pathToFileURL(createRequire(importer).resolve(name)).href
  } catch {
    return undefined
  }
}

/** What Node says if CommonJS code requires a package that can only be imported. */
const ONLY_ESM = /No "exports" main defined|require\(\) of ES Module|is not defined by "exports" in .*@middy/
/** What Node says if a package is installed, but lacks the file that its package.json names. */
const NOT_BUILT = /Cannot find (module|package) '[^']*[\\/]node_modules[\\/]/
/** What esbuild and Node say about a top-level `await` in CommonJS, or in a file that CommonJS requires. */
const TOP_LEVEL_AWAIT = /top-level await|await is only valid in async functions and the top level/i
/** What Node says about `import` or `export` in CommonJS. It stops there, before it reaches a top-level `await`. */
const MODULE_SYNTAX = /Cannot use import statement outside a module|Unexpected token 'export'/
const USE_ESM =
  'Rename that file, and the files that import it, to .mts (.mjs for JavaScript), or set "type": "module" in your package.json.'

/**
 * Returns advice for a user's file that failed to load with this error message. If the cause is not certain, the advice
 * starts with the caller's `guesses`.
 */
export function loadAdvice(file: string, error: string, guesses: readonly string[] = []): readonly string[] {
  const fault = faultOf(file)
  if (fault !== undefined) return [fault]
  // A spoiled tsconfig is ignored, which need not be the cause.
  return [...configsOf(file).flatMap((config) => faultOf(config) ?? []), ...errorAdvice(file, error, guesses)]
}

function errorAdvice(file: string, error: string, guesses: readonly string[]): readonly string[] {
  if (TOP_LEVEL_AWAIT.test(error)) return [`Only an ES module can use \`await\` outside an async function. ${USE_ESM}`]
  if (MODULE_SYNTAX.test(error))
    return [`Node has loaded an ES module as CommonJS. ${USE_ESM}`, ...typeScriptAdvice(file)]
  if (ONLY_ESM.test(error))
    return [
      'A CommonJS file cannot load an ESM-only package, such as middy 7. Keep the consumer in a plain .ts file, and move only the wrapper that imports this package to an .mts file (.mjs for JavaScript).',
    ]
  return [...guesses, ...(NOT_BUILT.test(error) ? [buildAdvice(file)] : []), ...typeScriptAdvice(file)]
}

/** Nx exports a package's sources under a condition that only its tsconfig sets. Node, tsx and esbuild ignore that. */
function buildAdvice(file: string): string {
  const advice = 'If the missing file belongs to a package of your workspace, build that package first.'
  const conditions = tsconfigOf(dirname(resolve(file)))?.config.compilerOptions?.customConditions
  if (!Array.isArray(conditions) || conditions.length === 0) return advice
  return `${advice} To load its sources instead, set NODE_OPTIONS="${conditions.map((one) => `--conditions=${one}`).join(' ')}".`
}

function typeScriptAdvice(file: string): readonly string[] {
  const lacksTsx = isTypeScript(file) && findTsx(file) === undefined
  return lacksTsx ? ['If Node cannot load your TypeScript: npm install --save-dev tsx'] : []
}

/** The tsconfig files that the loaders of a file use. Without tsx, there are none. */
function configsOf(file: string): readonly string[] {
  if (findTsx(file) === undefined) return []
  const chosen = process.env['TSX_TSCONFIG_PATH']
  const configs = chosen ? [resolve(chosen)] : [dirname(resolve(file)), process.cwd()].map(nearestConfig)
  return [...new Set(configs.flatMap((config) => (config === undefined ? [] : withBases(config))))]
}

function faultOf(file: string): string | undefined {
  try {
    return readUserFile(file, ['invalid-bytes', 'empty']).fault
  } catch {
    // A build may just have deleted the file.
    return undefined
  }
}

/**
 * Warns if the tsconfig sets `emitDecoratorMetadata`, which tsx does not support. The file would usually still load,
 * but its injected dependencies would be `undefined`.
 */
export function decoratorWarnings(file: string): readonly string[] {
  const options = isTypeScript(file) ? tsconfigOf(dirname(resolve(file)))?.config.compilerOptions : undefined
  if (options?.emitDecoratorMetadata !== true) return []
  return [
    `The tsconfig.json of ${file} sets emitDecoratorMetadata, but tsx emits no decorator metadata. Dependencies that are injected by constructor type, as in NestJS, will be undefined. If you rely on that, build with tsc and run this command on the compiled .js file.`,
  ]
}
