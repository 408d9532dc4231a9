import { readImports } from './imports.ts'

/** What starts an engine, a server, another process or CDK. */
const STARTS = /^(node:child_process|node:http|aws-cdk-lib|typescript)\b/

/** The test files that start nothing, however far one follows their imports. */
export async function unitTests(): Promise<readonly string[]> {
  const imports = Map.groupBy(
    (await readImports()).filter(({ onlyTypes }) => !onlyTypes),
    ({ from }) => from,
  )
  const startsNothing = (test: string): boolean => {
    const reached = new Set([test])
    // A set gives what is added during the loop, too.
    for (const file of reached) for (const { to } of imports.get(file) ?? []) reached.add(to)
    return ![...reached].some((file) => STARTS.test(file))
  }
  return [...imports.keys()].filter((file) => file.endsWith('.test.ts') && startsNothing(file))
}
