import { statSync } from 'node:fs'
import { parseEnv } from 'node:util'
import { readTextFile } from '../base/text-file.ts'
import { usageError } from './io.ts'

/** `${NAME}`, `$(command)` or `$NAME`, which a shell or dotenv-expand would replace. */
const REFERENCE = /(?<!\\)\$(\{\w.*\}|\(.+\)|[A-Z_][A-Z\d_]+\b)/

/** A comment line, or a name and its `=`, followed by a quoted value of one or more lines, or by no value. */
const COMMENT_OR_ENTRY = /^[ \t]*(?:#[^\n]*|(?:export )?([^\s=][^=\n]*=)(?:\s*(["'`]).*?\2|[ \t]*$))/gms

/**
 * Adds the variables of these files to `env`. As with Node's `--env-file`, a variable that is already set is kept, and a
 * later file overrides an earlier one. Returns warnings, which never contain a value.
 */
export function loadEnvFiles(files: readonly string[], env: NodeJS.ProcessEnv): readonly string[] {
  const warnings: string[] = []
  for (const file of files.toReversed()) {
    if (statSync(file, { throwIfNoEntry: false })?.isFile() !== true)
      throw usageError(`There is no file ${file}. Check --env-file.`)
    const { text, warning } = readTextFile(file)
    if (warning !== undefined) warnings.push(warning)

    const variables = parseEnv(normalize(text))
    const added = Object.entries(variables).filter(([name]) => env[name] === undefined)
    Object.assign(env, Object.fromEntries(added))

    const unexpanded = added.filter(([, value = '']) => REFERENCE.test(value)).map(([name]) => name)
    if (unexpanded.length > 0)
      warnings.push(
        `${file}: the $ references in ${unexpanded.join(', ')} are not expanded, as with Node's --env-file. Write out the full value, or set the variable in your shell.`,
      )
  }

  return warnings
}

/** Removes what `parseEnv` would misread. */
function normalize(text: string): string {
  // It drops carriage returns, and would read a file with CR-only line endings as one line.
  const lines = text.replaceAll('\r', text.includes('\n') ? '' : '\n')
  // After a value of only blanks, it takes the next line as the value. After no value, it keeps `export` in the name.
  // It can also take an indented comment for a variable.
  return lines.replace(COMMENT_OR_ENTRY, (entry, name = '', quote?: string) => (quote ? entry : name))
}
