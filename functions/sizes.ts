/** The sizes of the bundles in the last release, in bytes. */
const RELEASED = {
  relay: 502_406,
  sweeper: 501_293,
  'all-destinations': 546_132,
  verifier: 570_480,
  relayAboveClients: 44_135,
  consumerAboveClients: 196_883,
}

/** How many bytes this package may add to the relay's gzipped bundle, on top of the AWS SDK clients. */
export const RELAY_BUDGET = 50_000

/** Formats a bundle's size and its change, such as `155.1 kB (+1.2 kB since the last release)`. */
export function describeSize(name: keyof typeof RELEASED, bytes: number): string {
  const change = bytes - RELEASED[name]
  return `${kilobytes(bytes)} (${change < 0 ? '-' : '+'}${kilobytes(Math.abs(change))} since the last release)`
}

export function kilobytes(bytes: number): string {
  return `${(bytes / 1000).toFixed(1)} kB`
}
