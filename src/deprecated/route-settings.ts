import type { DestinationSetting, RouteSetting } from '../deployment/settings.ts'

/**
 * Renames the deprecated destination fields in a route from `OUTBOX_ROUTES`: `url` becomes `queueUrl`, and `bus`
 * becomes `busName`.
 */
export function withCurrentAddresses(route: RouteSetting): RouteSetting {
  const renamed = (destination: DestinationSetting): DestinationSetting => {
    const { url, bus, ...rest } = destination
    if (rest.kind === 'sqs' && url !== undefined) return { ...rest, queueUrl: url }
    return rest.kind === 'event-bus' && bus !== undefined ? { ...rest, busName: bus } : destination
  }
  return { ...route, to: route.to.map(renamed) }
}
