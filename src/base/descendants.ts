import { spawnSync } from 'node:child_process'

type ProcessEntry = { readonly pid: number; readonly parent: number; readonly group: number }

/** The processes that a child process has started, directly or indirectly. */
export type Descendants = {
  /** Signals those that still run. */
  readonly kill: (signal: NodeJS.Signals) => void
  readonly haveEnded: () => boolean
}

/**
 * Finds the descendants of a child process. A shell or `npm` may exit without passing a signal on, so call this before
 * you signal the child. Like Ctrl-C, it leaves out processes in another process group, such as a daemon. It finds
 * nothing on Windows, or if `ps` is not installed.
 */
export function findDescendants(child: { readonly pid?: number | undefined }): Descendants {
  const all = listProcesses()
  const group = all.find(({ pid }) => pid === child.pid)?.group
  const family = new Set(all.filter(({ pid }) => pid === child.pid))
  // The loop also visits what it adds.
  for (const { pid } of family)
    for (const other of all) if (other.parent === pid && other.group === group) family.add(other)

  const pids = Array.from(family, ({ pid }) => pid).filter((pid) => pid !== child.pid)
  const running = (): readonly ProcessEntry[] =>
    pids.length === 0 ? [] : listProcesses().filter((one) => pids.includes(one.pid) && one.group === group)

  return {
    haveEnded: () => running().length === 0,
    kill: (signal) => {
      for (const { pid } of running()) {
        try {
          process.kill(pid, signal)
        } catch {
          // It has just ended, or belongs to another user.
        }
      }
    },
  }
}

/** Lists the processes of this machine, except those that have ended and wait for their parent (state Z). */
function listProcesses(): readonly ProcessEntry[] {
  if (process.platform === 'win32') return []

  const { stdout } = spawnSync('ps', ['-A', '-o', 'pid,ppid,pgid,stat'], { encoding: 'utf8', timeout: 2000 })
  return Array.from((stdout ?? '').matchAll(/^ *(\d+) +(\d+) +(\d+) +[^Z ]/gm), ([, pid, parent, group]) => ({
    pid: Number(pid),
    parent: Number(parent),
    group: Number(group),
  }))
}
