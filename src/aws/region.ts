import { invalidSetting } from '../base/options.ts'

type RegionalClient = { readonly config?: { readonly region?: string | (() => Promise<string>) } }

/**
 * Returns a client's Region. A stub or wrapper such as `{ send }` has no configuration, so it gets `AWS_REGION`. Throws
 * `INVALID_SETTING` if that is not set either.
 */
export async function regionOf({ config }: RegionalClient): Promise<string> {
  const configured = typeof config?.region === 'function' ? await config.region() : config?.region
  if (configured !== undefined) return configured
  const region = process.env['AWS_REGION']
  if (!region) throw invalidSetting('region', 'is missing. Set AWS_REGION, or set it on the client')
  return region
}
