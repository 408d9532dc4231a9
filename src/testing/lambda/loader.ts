import { createRequire } from 'node:module'
import { resolve } from 'node:path'
import { pathToFileURL } from 'node:url'

/** The arguments of Node for a user's file. Node runs simple TypeScript by itself. If the project has `tsx`, it runs the rest. */
export function loaderOf(file: string): readonly string[] {
  try {
    return ['--import', pathToFileURL(createRequire(resolve(file)).resolve('tsx')).href]
  } catch {
    return []
  }
}

/**
 * The arguments of Node for CommonJS code that loads a user's file. The threads and child processes of that file inherit
 * Node's arguments. So the code takes itself out of them, and there is no `--input-type`, with which they would not start.
 */
export function scriptArguments(code: string): readonly string[] {
  return ['-e', `process.execArgv.splice(-2);${code}`]
}
