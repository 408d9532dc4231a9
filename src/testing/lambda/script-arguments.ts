/**
 * The arguments of Node for CommonJS code that loads a user's file. The threads and child processes of that file inherit
 * Node's arguments. So the code takes itself out of them, and there is no `--input-type`, with which they would not start.
 */
export function scriptArguments(code: string): readonly string[] {
  return ['-e', `process.execArgv.splice(-2);${code}`]
}
