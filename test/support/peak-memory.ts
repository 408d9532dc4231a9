import { readFileSync } from 'node:fs'

/**
 * The most memory that this program has held, in KB. On Linux, `maxRSS` starts at the size of the parent process, such as
 * a Vitest worker. `VmHWM` starts anew with the program.
 */
export function peakKilobytes(): number {
  if (process.platform !== 'linux') return process.resourceUsage().maxRSS
  const [, peak] = /^VmHWM:\s*(\d+) kB$/m.exec(readFileSync('/proc/self/status', 'utf8')) ?? []
  if (peak === undefined) throw new Error('/proc/self/status has no VmHWM')
  return Number(peak)
}
