import { existsSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { getExtendsChain, getTsconfig, type TsconfigResult } from 'get-tsconfig'

export function isTypeScript(file: string): boolean {
  return /\.[cm]?tsx?$/.test(file)
}

export function isDependency(path: string): boolean {
  return /[\\/]node_modules([\\/]|$)/.test(path)
}

/** Returns the config that esbuild applies to the files of a folder. It ignores `include` and `references`. */
export function nearestConfig(folder: string): string | undefined {
  if (isDependency(folder)) return undefined
  const own = ['tsconfig.json', 'jsconfig.json'].map((name) => join(folder, name)).find(existsSync)
  return own ?? (dirname(folder) === folder ? undefined : nearestConfig(dirname(folder)))
}

/** Returns the options of a folder's nearest config, or undefined if only esbuild can read them. */
export function nearestOptions(folder: string): object | undefined {
  const path = nearestConfig(folder)
  if (path === undefined) return {}
  const tsconfig = basename(path) === 'tsconfig.json' ? tsconfigOf(dirname(path)) : undefined
  return tsconfig && (tsconfig.config.compilerOptions ?? {})
}

let isReading = false

/** `get-tsconfig` finds a base with `require.resolve`, which calls the resolve hooks. They must not read a tsconfig then. */
export const isReadingTsconfig = (): boolean => isReading

/**
 * Returns the `tsconfig.json` nearest to a folder, with `extends` resolved. A tsconfig that cannot be read is ignored,
 * as it is by tsx.
 */
export function tsconfigOf(folder: string): TsconfigResult | undefined {
  isReading = true
  try {
    return getTsconfig(folder, { typescriptVersion: false })
  } catch {
    return undefined
  } finally {
    isReading = false
  }
}

/** Returns the path of a config, and those of the configs that it extends, as far as they can be found. */
export function withBases(config: string): readonly string[] {
  try {
    return getExtendsChain(config).map(({ path }) => path)
  } catch {
    return [config]
  }
}
