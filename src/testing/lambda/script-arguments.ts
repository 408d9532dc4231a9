/**
 * Returns the `node` arguments that run `code`, a CommonJS script that loads a user's file. Worker threads and child
 * processes started by that file inherit `process.execArgv`, so the script first removes its own `-e` argument from
 * that list. `--input-type` is omitted, because they would fail to start if they inherited it.
 */
export function scriptArguments(code: string): readonly string[] {
  return ['-e', `process.execArgv.splice(-2);${code}`]
}
