import type { RouteFilter } from '../../deployment/declaration.ts'
import type { ConsumerParameter } from '../../deployment/deployed-names.ts'
import { type DestinationSetting, type RouteSetting, VARIABLES } from '../../deployment/settings.ts'
import type { Template } from '../../template/cloudformation.ts'
import { parseJoined } from './joined-json.ts'

type Resources = Template['Resources']
/** Something that the previous template has. `name` is for `--accept-loss`, and `what` for a sentence. */
export type Lost = { readonly name: string; readonly what: string }

/**
 * Names the routes that someone has added to the previous template, or changed in it. A route that only follows from
 * the previous handlers is not a loss. `routes` are those of the new template. `inFile` has the names of the
 * destinations that `--routes` has given to either template.
 */
export function findLostRoutes(
  before: Resources,
  routes: readonly RouteFilter[],
  inFile: readonly string[],
): readonly Lost[] {
  return Object.values(before).flatMap((resource) => {
    const variable: unknown = Object(resource?.Properties?.['Environment']).Variables?.[VARIABLES.routes]
    if (variable === undefined) return []

    try {
      const previous = parseJoined<readonly RouteSetting[] | { readonly file: string }>(variable)
      return 'file' in previous ? [] : previous.flatMap((route) => lostIn(route, before, routes, inFile))
    } catch {
      // This command writes only an `Fn::Join`, so any other form was edited.
      return [{ name: VARIABLES.routes, what: `your changes to the routes in ${VARIABLES.routes}` }]
    }
  })
}

function lostIn(
  route: RouteSetting,
  before: Resources,
  routes: readonly RouteFilter[],
  inFile: readonly string[],
): readonly Lost[] {
  if (route.to.length > 0)
    return route.to
      .filter((to) => !inFile.includes(to.name) && !isDerived(route, to, before))
      .map(({ name }) => ({ name, what: `your route to ${name}` }))

  // A template does not show whether such a route came from `ignore`. Without it, the events become dead letters.
  return [route.type ?? 'other types']
    .flat()
    .filter((one) => !routes.some(({ type = one }) => [type].flat().includes(one)))
    .map((name) => ({ name, what: `the route that ignores ${name}` }))
}

/** Whether the route only sends a consumer of the template the types of its handlers, without mapped attributes. */
function isDerived(
  { source, type = [] }: RouteSetting,
  { name, attributes }: DestinationSetting,
  before: Resources,
): boolean {
  const [, parameter] = Object.entries(before).find(([id]) => id.slice(0, -8) === `Outbox${name}Parameter`) ?? []
  if (parameter === undefined || source !== undefined || attributes !== undefined) return false

  const { takes } = parseJoined<ConsumerParameter>(parameter.Properties['Value'])
  return takes === undefined || [type].flat().every((one) => Object.values(takes).flat().includes(one))
}
