/**
 * Returns the `node` arguments that run `code`, a CommonJS script that loads a user's file.
 *
 * If that file starts worker threads or child processes, they inherit our `node` arguments through `process.execArgv`,
 * and would run our script instead of their own. So the script first removes `-e <code>` from that list.
 *
 * We do not pass `--input-type`, because it would be inherited too, and Node rejects that flag when it runs a file.
 */
export function scriptArguments(code: string): readonly string[] {
  return ['-e', `process.execArgv.splice(-2);${code}`]
}
