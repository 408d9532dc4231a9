import { statSync } from 'node:fs'
import { parse } from 'dotenv'
import { usageError } from './io.ts'
import { readTextFile } from './text-file.ts'

/** `${NAME}`, `$(command)` or `$NAME`, which a shell or dotenv-expand would replace. */
const REFERENCE = /(?<!\\)\$(\{\w.*\}|\(.+\)|[A-Z_][A-Z\d_]+\b)/

type LoadedEnv = {
  /** They never contain a value. */
  readonly warnings: readonly string[]
  /** The file of each variable that was added. */
  readonly origins: ReadonlyMap<string, string>
}

/**
 * Adds the variables of these files to `env`. As with Node's `--env-file`, a variable that is already set is kept, and a
 * later file overrides an earlier one.
 */
export function loadEnvFiles(files: readonly string[], env: NodeJS.ProcessEnv): LoadedEnv {
  const origins = new Map<string, string>()
  const warnings: string[] = []
  for (const file of files.toReversed()) {
    if (statSync(file, { throwIfNoEntry: false })?.isFile() !== true)
      throw usageError(`There is no file ${file}. Check --env-file.`)

    // dotenv ignores each line that sets no variable.
    const variables = parse(readTextFile(file, ['empty', 'fence']))
    const added = Object.entries(variables).filter(([name]) => env[name] === undefined)
    Object.assign(env, Object.fromEntries(added))
    for (const [name] of added) origins.set(name, file)

    const unexpanded = added.filter(([, value]) => REFERENCE.test(value)).map(([name]) => name)
    if (unexpanded.length > 0)
      warnings.push(
        `${file}: the $ references in ${unexpanded.join(', ')} are not expanded, as with Node's --env-file. Write out the full value, or set the variable in your shell.`,
      )
  }

  return { warnings, origins }
}
