import type { RouteFilter } from './declaration.ts'

type NamedRoute = RouteFilter & { readonly to: readonly { readonly name: string }[] }

/**
 * Returns the destinations among `names` that can get the same event as another one of them. If they share a FIFO
 * resource, both messages have one deduplication id, and the resource drops the second.
 */
export function overlappingNames(routes: readonly NamedRoute[], names: readonly string[]): readonly string[] {
  const routesTo = (name: string): NamedRoute[] => routes.filter(({ to }) => to.some((one) => one.name === name))
  const overlap = (name: string, other: string): boolean =>
    routesTo(name).some((a) => routesTo(other).some((b) => intersect(a.source, b.source) && intersect(a.type, b.type)))
  return names.filter((name) => names.some((other) => other !== name && overlap(name, other)))
}

/** A missing filter matches every name, and an empty list matches none. */
function intersect(a: RouteFilter['type'], b: RouteFilter['type']): boolean {
  return [a ?? b].flat().some((name) => [b ?? a].flat().includes(name))
}
