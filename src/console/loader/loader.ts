import { realpathSync } from 'node:fs'
import module, { createRequire } from 'node:module'
import { dirname, extname, join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { readTextFile } from '../../base/text-file.ts'
import { isTypeScript, tsconfigOf } from './tsconfig-of.ts'

/**
 * Returns the Node arguments for loading a user's file. Uses `tsx` if the project has it, and otherwise relies on
 * Node's limited TypeScript support.
 */
export function loaderOf(file: string): readonly string[] {
  const tsx = findTsx(file)
  if (tsx === undefined) return []
  // If the user has set `TSX_TSCONFIG_PATH`, that tsconfig applies to all files. So load plain tsx, without our wrapper
  // that looks up each package's own tsconfig.
  if (process.env['TSX_TSCONFIG_PATH']) return ['--import', tsx]
  const register = pathToFileURL(join(import.meta.dirname, `register-tsx${extname(import.meta.filename)}`))
  return ['--import', `${register}?${new URLSearchParams({ tsx, file: realpathSync(file) })}`]
}

function findTsx(file: string): string | undefined {
  try {
    return pathToFileURL(createRequire(resolve(file)).resolve('tsx')).href
  } catch {
    return undefined
  }
}

/**
 * Returns advice for a user's file that failed to load. It covers three possible causes: UTF-16 encoding, a missing
 * tsx, and an old Node.js version.
 */
export function loadAdvice(file: string): readonly string[] {
  if (isUtf16(file)) return [`${file} is saved as UTF-16, which Node cannot load. Save it as UTF-8.`]
  if (!isTypeScript(file)) return []
  if (findTsx(file) === undefined) return ['If Node cannot load your TypeScript: npm install --save-dev tsx']
  return 'registerHooks' in module ? [] : ["For the path aliases of a monorepo's packages, use Node.js 22.15 or later."]
}

function isUtf16(file: string): boolean {
  try {
    return readTextFile(file).encoding === 'UTF-16'
  } catch {
    // A build may just have deleted the file.
    return false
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
