import { readFileSync, unwatchFile, watchFile } from 'node:fs'

const POLL_MS = 250

type EnvWatcher = {
  /** The files whose content is no longer that of the start. */
  readonly changed: () => readonly string[]
  readonly stop: () => void
}

/**
 * Calls `onChange` when an env file is saved with other content. Its values are not loaded again, because the database,
 * the queues, the hidden profiles and the user's app were all set up from the old ones.
 */
export function watchEnvFiles(files: readonly string[], onChange: (file: string) => void): EnvWatcher {
  const changed = new Set<string>()
  const stops = [...new Set(files)].map((file) => {
    const first = contentOf(file)
    const compare = (): void => {
      if (contentOf(file) === first) return void changed.delete(file)
      changed.add(file)
      onChange(file)
    }

    // Poll the file, because many editors replace it, which would end a native file watcher.
    watchFile(file, { interval: POLL_MS }, compare)
    return () => unwatchFile(file, compare)
  })

  return {
    changed: () => [...changed],
    stop: () => {
      for (const stop of stops) stop()
    },
  }
}

function contentOf(file: string): string | undefined {
  try {
    return readFileSync(file, 'latin1')
  } catch {
    return undefined
  }
}
