import type { Stack } from 'aws-cdk-lib'

/** Those lines that tell of a gap between a machine and a deployment. Each says "Deployed, …". */
export const gapsIn = (lines: readonly unknown[]): string[] =>
  lines.flatMap((line) => String(line).split('\n')).filter((line) => line.includes('Deployed, '))

/** What `cdk synth` has said about gaps, each with `warning: ` or `info: ` before it. */
export function gapsOf({ node }: Pick<Stack, 'node'>): string[] {
  const entries = node.findAll().flatMap((one) => one.node.metadata)
  return gapsIn(entries.map(({ type, data }) => `${type.replace('aws:cdk:', '')}: ${data}`))
}
