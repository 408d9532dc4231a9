import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'

/*
 * In strict mode, which is its default, Turborepo 2 removes our variables, and an app would use the user's own AWS
 * account. Two variables prevent that:
 *
 * - `TURBO_ENV_MODE` turns strict mode off, for any program. But Turborepo ignores it before 2.0.12, with
 *   `--env-mode=strict`, and for a task with its own `envMode`.
 * - `NODE_OPTIONS` survives strict mode. It carries a copy of the variables, and a script that puts them back. The
 *   script runs in the task's package manager, so it also helps an app that does not use Node.js.
 *
 * The copy is in a `--conditions` flag, which takes any text, and has no effect if no package names it. A file with the
 * values would have to outlive every daemon that inherits the flags. `--import` could take them as a URL, but would
 * break `node -r ts-node/register app.ts`.
 */

const OUR_FLAGS = /--require="(?:[^"\\]|\\.)*restore-env\.cjs" --conditions=local-aws-env-[\w-]+ ?/g

export const TURBOREPO_VARIABLES: readonly string[] = ['TURBO_ENV_MODE', 'NODE_OPTIONS']

/** Returns `env`, with the variables that get it through Turborepo. Outside a Turborepo, `NODE_OPTIONS` is left alone. */
export function throughTurborepo(env: Readonly<Record<string, string>>): Record<string, string> {
  const { NODE_OPTIONS: _, ...variables } = env
  const loose = { ...variables, TURBO_ENV_MODE: 'loose' }
  // The script is missing if a bundler has moved this code.
  const script = join(import.meta.dirname ?? '', 'restore-env.cjs')
  if (!isInTurborepo(process.cwd()) || !existsSync(script)) return loose

  // Turborepo sets `TURBO_HASH` for each task. The task in which we run needs nothing restored.
  const task = process.env['TURBO_HASH']
  const copy = Buffer.from(JSON.stringify({ task, variables: loose })).toString('base64url')
  const ours = `--require=${JSON.stringify(script)} --conditions=local-aws-env-${copy}`
  const theirs = process.env['NODE_OPTIONS']?.replace(OUR_FLAGS, '') ?? ''
  // Ours come first, because some tools keep only the last of a repeated flag. But under Plug'n'Play, Node.js can read
  // the script only after Yarn's own.
  const flags = process.versions['pnp'] === undefined ? [ours, theirs] : [theirs, ours]
  return { ...loose, NODE_OPTIONS: flags.join(' ').trim() }
}

function isInTurborepo(folder: string): boolean {
  if (['turbo.json', 'turbo.jsonc'].some((file) => existsSync(join(folder, file)))) return true
  return dirname(folder) !== folder && isInTurborepo(dirname(folder))
}
