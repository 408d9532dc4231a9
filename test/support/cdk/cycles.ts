import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Template } from 'aws-cdk-lib/assertions'

/** Throws if a template in this folder has a cycle, which CloudFormation would refuse. `cdk synth` does not check that. */
export function checkCycles(folder: string): void {
  for (const file of readdirSync(folder, { recursive: true, encoding: 'utf8' }))
    if (file.endsWith('.template.json')) Template.fromString(readFileSync(join(folder, file), 'utf8'))
}
