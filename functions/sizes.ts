/** The sizes of the bundles in the last release, in bytes. */
const RELEASED = {
  relay: 496_780,
  sweeper: 499_891,
  'event-bus-v2': 544_752,
  verifier: 567_684,
  relayAboveClients: 41_839,
  consumerAboveClients: 153_937,
}

/** How many bytes this package may add to the AWS clients: gzipped in the relay, and minified in the smallest consumer. */
export const BUDGETS = { relayAboveClients: 46_000, consumerAboveClients: 169_500 }

/** `155.1 kB (+1.2 kB since the last release)` */
export function describeSize(name: keyof typeof RELEASED, bytes: number): string {
  const change = bytes - RELEASED[name]
  return `${kilobytes(bytes)} (${change < 0 ? '-' : '+'}${kilobytes(Math.abs(change))} since the last release)`
}

export function kilobytes(bytes: number): string {
  return `${(bytes / 1000).toFixed(1)} kB`
}
