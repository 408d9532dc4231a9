import type { DestinationSetting, RouteSetting } from '../deployment/settings.ts'

/** In `OUTBOX_ROUTES`, `url` is the deprecated name of `queueUrl`, and `bus` that of `busName`. */
export function withCurrentAddresses(route: RouteSetting): RouteSetting {
  const renamed = (destination: DestinationSetting): DestinationSetting => {
    const { url, bus, ...rest } = destination
    if (rest.kind === 'sqs' && url !== undefined) return { ...rest, queueUrl: url }
    return rest.kind === 'event-bus' && bus !== undefined ? { ...rest, busName: bus } : destination
  }
  return { ...route, to: route.to.map(renamed) }
}
