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
