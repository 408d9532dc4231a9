/**
 * Returns the `node` arguments that run `code`, a CommonJS script that loads a user's file.
 *
 * If that file starts worker threads or child processes, they inherit `process.execArgv`. So the script first removes
 * `-e <code>` from that list. For the same reason, we do not pass `--input-type`: Node rejects that flag when it runs a
 * file.
 */
export function scriptArguments(code: string): readonly string[] {
  return ['-e', `process.execArgv.splice(-2);${code}`]
}
