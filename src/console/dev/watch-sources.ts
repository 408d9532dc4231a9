import { unwatchFile, watchFile } from 'node:fs'
import { isAbsolute, relative } from 'node:path'
import { watch } from 'chokidar'
import type { Clock } from '../../base/clock.ts'

const SOURCE = /\.[cm]?[jt]sx?$/
/**
 * Matches dependencies, build output and dotfiles. The dotfile pattern also matches `..`, and so any path outside the
 * watched folder.
 */
const IGNORED = /(^|[\\/])(node_modules|dist|cdk\.out|\.[^\\/]+)([\\/]|$)/
/** The debounce delay. An editor may save several files, or write one file in several steps. */
const QUIET_MS = 100
const POLL_MS = 250

export type Watcher = {
  /**
   * Also watches a file that the consumer's code has imported, even outside the watched folder, such as in another
   * package of a monorepo.
   */
  readonly add: (file: string) => void
  readonly stop: () => Promise<void>
}

/**
 * Calls `reload` when a source file in `folder` changes, or a file that was registered with `add`. It gets the changed
 * files, relative to `folder`. Leaves out what it cannot watch, with one warning for each kind of error.
 */
export function watchSources(
  folder: string,
  clock: Clock,
  warn: (line: string) => void,
  reload: (files: readonly string[]) => void,
): Watcher {
  let waiting = new AbortController()
  const files = new Set<string>()
  const flush = (): void => {
    const all = [...files]
    files.clear()
    reload(all)
  }
  const changed = (file: string): void => {
    files.add(relative(folder, file))
    waiting.abort()
    waiting = new AbortController()
    void clock.sleep(QUIET_MS, waiting.signal).then(flush, () => {})
  }

  const isIgnored = (path: string, isFile: boolean): boolean => {
    const inner = relative(folder, path)
    return isAbsolute(inner) || IGNORED.test(inner) || (isFile && !SOURCE.test(path))
  }
  const ignored = (path: string, stats?: { readonly isFile: () => boolean }): boolean =>
    isIgnored(path, stats?.isFile() === true)
  const watcher = watch(folder, { ignored, ignoreInitial: true }).on('all', (change, file) => {
    if (!change.endsWith('Dir')) changed(file)
  })

  const warned = new Set<string | undefined>()
  watcher.on('error', (error) => {
    const { code, message } = error as NodeJS.ErrnoException
    if (!warned.has(code)) warn(`dev: some files cannot be watched. Restart dev if you change code in them. ${message}`)
    warned.add(code)
  })

  const polled = new Map<string, () => void>()
  let isStopped = false
  return {
    add: (file) => {
      if (isStopped || polled.has(file) || !isIgnored(file, true)) return

      const listener = (): void => changed(file)
      polled.set(file, listener)
      // Poll the file, because builds often delete their output folder first, which would end a native file watcher.
      watchFile(file, { interval: POLL_MS }, listener)
    },
    stop: () => {
      isStopped = true
      for (const [file, listener] of polled) unwatchFile(file, listener)
      // Cancel any pending reload, which would start a process that is never stopped.
      waiting.abort()
      return watcher.close()
    },
  }
}
