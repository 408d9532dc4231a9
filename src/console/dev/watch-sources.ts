import { relative } from 'node:path'
import { watch } from 'chokidar'
import type { Clock } from '../../base/clock.ts'

const SOURCE = /\.[cm]?[jt]sx?$/
const IGNORED = /(^|[\\/])(node_modules|dist|cdk\.out|\.[^\\/]+)([\\/]|$)/
/** Editors may write several files, or one file in several steps. */
const QUIET_MS = 100

/** Calls `reload` after code in this folder has changed. Returns the function that stops watching. */
export function watchSources(folder: string, clock: Clock, reload: () => void): () => Promise<void> {
  let waiting = new AbortController()
  const ignored = (path: string, stats?: { readonly isFile: () => boolean }): boolean =>
    IGNORED.test(relative(folder, path)) || (stats?.isFile() === true && !SOURCE.test(path))
  const watcher = watch(folder, { ignored, ignoreInitial: true }).on('all', (change) => {
    if (change.endsWith('Dir')) return
    waiting.abort()
    waiting = new AbortController()
    void clock.sleep(QUIET_MS, waiting.signal).then(reload, () => {})
  })
  return () => {
    // A later reload would start a process that nothing ends.
    waiting.abort()
    return watcher.close()
  }
}
