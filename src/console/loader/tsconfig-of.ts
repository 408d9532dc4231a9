import { getTsconfig, type TsconfigResult } from 'get-tsconfig'

export function isTypeScript(file: string): boolean {
  return /\.[cm]?tsx?$/.test(file)
}

/**
 * Returns the `tsconfig.json` nearest to a folder, with `extends` resolved. A tsconfig that cannot be read is ignored,
 * as it is by tsx.
 */
export function tsconfigOf(folder: string): TsconfigResult | undefined {
  try {
    return getTsconfig(folder, { typescriptVersion: false })
  } catch {
    return undefined
  }
}
