/**
 * Tests install each package, and all that it depends on, as it was at this time. So another project's release cannot fail a
 * pull request. Move it forward when the workflow `Newest versions` passes, and when you update a dependency.
 */
const PINNED_AT = '2027-01-09T07:00:00Z'

/** Pins what npm and pnpm install in the processes that this one starts, unless `NEWEST=1` is set. */
export function pinVersions(): void {
  if (process.env['NEWEST'] === '1') return
  const ageMinutes = Math.max(0, Math.floor((Date.now() - Date.parse(PINNED_AT)) / 60_000))
  Object.assign(process.env, { npm_config_before: PINNED_AT, pnpm_config_minimum_release_age: String(ageMinutes) })
}
