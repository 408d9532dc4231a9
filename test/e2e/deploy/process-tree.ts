import { spawnSync } from 'node:child_process'

type Listed = { readonly pid: number; readonly parent: number; readonly group: number; readonly line: string }

/** `wchan` is the kernel function in which a process waits. */
const COLUMNS = 'pid,ppid,pgid,stat,etime,time,wchan,args'

/**
 * Kills a process with all that it has started, and returns their lines of `ps` from before. Members of its process group
 * count too, because a process whose parent has ended is no longer a descendant.
 */
export function killTree(root: number): string {
  const { stdout, error } = spawnSync('ps', ['-A', '-ww', '-o', COLUMNS], { encoding: 'utf8', timeout: 10_000 })
  const [head = '', ...lines] = (stdout ?? '').trimEnd().split('\n')
  const all = lines.map(parse)
  const tree = new Set(all.filter(({ pid, group }) => pid === root || group === root))
  // The loop also visits what it adds.
  for (const { pid } of tree) for (const other of all) if (other.parent === pid || other.group === pid) tree.add(other)
  for (const pid of [root, ...Array.from(tree, ({ pid }) => pid)]) signal(pid, 'SIGKILL')
  if (error !== undefined) return `ps has failed: ${error.message}`
  return [head, ...Array.from(tree, ({ line }) => line.slice(0, 300))].join('\n')
}

function parse(line: string): Listed {
  const [pid = 0, parent = 0, group = 0] = line.trim().split(/\s+/, 3).map(Number)
  return { pid, parent, group, line }
}

/** Signals a process, or with a negative id a process group, unless it has ended. */
export function signal(pid: number, name: NodeJS.Signals): void {
  try {
    process.kill(pid, name)
  } catch {
    // It has ended in this moment.
  }
}

/** False also for a process that has ended, but that its parent has not yet collected. */
export function isAlive(pid: string): boolean {
  return !/^(Z|$)/.test(spawnSync('ps', ['-o', 'stat=', '-p', pid], { encoding: 'utf8' }).stdout)
}
