/**
 * Returns a pseudo-random number in [0, 1) that depends only on the seed and the labels in `parts`. Calls do not affect
 * each other, so a failure usually survives when fast-check shrinks a plan by removing a step. Seed 0 always gives 0.5.
 */
export function chance(seed: number, ...parts: readonly (string | number)[]): number {
  if (seed === 0) return 0.5
  let hash = 0x811c9dc5 ^ seed
  for (const part of parts) {
    const text = String(part)
    for (let n = 0; n < text.length; n++) hash = Math.imul(hash ^ text.charCodeAt(n), 0x01000193)
    hash = Math.imul(hash ^ 0x2f, 0x01000193)
  }
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b)
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35)
  return ((hash ^ (hash >>> 16)) >>> 0) / 2 ** 32
}
