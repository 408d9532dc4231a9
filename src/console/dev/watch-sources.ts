import { unwatchFile, watchFile } from 'node:fs'
import { isAbsolute, relative } from 'node:path'
import { watch } from 'chokidar'
import type { Clock } from '../../base/clock.ts'

const SOURCE = /\.[cm]?[jt]sx?$/
/** The last choice also takes `..`, with which a path outside of the folder begins. */
const IGNORED = /(^|[\\/])(node_modules|dist|cdk\.out|\.[^\\/]+)([\\/]|$)/
/** Editors may write several files, or one file in several steps. */
const QUIET_MS = 100
const POLL_MS = 250

export type Watcher = {
  /** Also watches a file that a handler has loaded, such as one of another package. */
  readonly add: (file: string) => void
  readonly stop: () => Promise<void>
}

/** Calls `reload` after code in this folder has changed, or a file that was added. */
export function watchSources(folder: string, clock: Clock, reload: () => void): Watcher {
  let waiting = new AbortController()
  const changed = (): void => {
    waiting.abort()
    waiting = new AbortController()
    void clock.sleep(QUIET_MS, waiting.signal).then(reload, () => {})
  }
  const isIgnored = (path: string, isFile: boolean): boolean => {
    const inner = relative(folder, path)
    return isAbsolute(inner) || IGNORED.test(inner) || (isFile && !SOURCE.test(path))
  }
  const ignored = (path: string, stats?: { readonly isFile: () => boolean }): boolean =>
    isIgnored(path, stats?.isFile() === true)
  const watcher = watch(folder, { ignored, ignoreInitial: true }).on('all', (change) => {
    if (!change.endsWith('Dir')) changed()
  })
  const polled = new Set<string>()
  let isStopped = false
  return {
    add: (file) => {
      if (isStopped || polled.has(file) || !isIgnored(file, true)) return
      polled.add(file)
      // A build often deletes its whole folder first. A watcher of the system would end with that, and polling does not.
      watchFile(file, { interval: POLL_MS }, changed)
    },
    stop: () => {
      isStopped = true
      for (const file of polled) unwatchFile(file, changed)
      // A later reload would start a process that nothing ends.
      waiting.abort()
      return watcher.close()
    },
  }
}
