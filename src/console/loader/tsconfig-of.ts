import { getTsconfig, type TsconfigResult } from 'get-tsconfig'

export function isTypeScript(file: string): boolean {
  return /\.[cm]?tsx?$/.test(file)
}

/** The nearest `tsconfig.json`, with `extends` resolved. Like tsx, this ignores one that cannot be read. */
export function tsconfigOf(folder: string): TsconfigResult | undefined {
  try {
    return getTsconfig(folder, { typescriptVersion: false })
  } catch {
    return undefined
  }
}
