import { bundle, bundleFunction } from '../../../functions/bundle.ts'
import type { Part } from './figure.ts'

const ROOT = `${import.meta.dirname}/../../..`

const CONSUMER = `import { createConsumer, on } from './src/consumer/index.ts'
export const handler = createConsumer({ name: 'shop', handlers: [on('order.placed', 'note', () => {})] })`

/** Measures the size of the relay function and of a consumer, without their AWS clients. */
export const measureSize: Part = async () => {
  const relay = await bundleFunction('relay')
  const clients = await bundleFunction(relay.clients)
  const label = 'relay function: kB above its AWS clients, gzip'
  const consumer = await measureConsumerBundle()
  return [
    {
      key: 'relayGzipOverSdkKb',
      label,
      value: (relay.gzip - clients.gzip) / 1000,
    },
    { key: 'consumerKb', label: 'consumer: kB, minified', value: consumer.kb },
    {
      key: 'consumerOverSdkKb',
      label: '  above its AWS clients',
      value: consumer.ownKb,
    },
  ]
}

/** Bundles the smallest consumer. `ownKb` is its size without the AWS clients. `files` are those of this package. */
export async function measureConsumerBundle(): Promise<{ kb: number; ownKb: number; files: readonly string[] }> {
  const { code, clients, files } = await bundle({ stdin: { contents: CONSUMER, resolveDir: ROOT } })
  const sdk = await bundle(clients)
  return {
    kb: code.length / 1000,
    ownKb: (code.length - sdk.code.length) / 1000,
    files: files.filter((file) => !file.includes('node_modules')),
  }
}
