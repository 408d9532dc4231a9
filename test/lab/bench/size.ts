import { bundle } from '../../../functions/bundle.ts'
import type { Part } from './figure.ts'

const ROOT = `${import.meta.dirname}/../../..`

/** Measures the size of the relay function without its AWS clients. */
export const measureSize: Part = async () => {
  const relay = await bundle({ entryPoints: [`${ROOT}/functions/relay.ts`] })
  const clients = await bundle(relay.clients)
  const label = 'relay function: KB above its AWS clients, gzip'
  return [{ key: 'relayGzipOverSdkKb', label, value: (relay.gzip - clients.gzip) / 1024, bound: { atMost: 38 } }]
}
