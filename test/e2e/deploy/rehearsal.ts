import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { CloudFormationClient, CreateStackCommand } from '@aws-sdk/client-cloudformation'
import { TIME_LIMITS } from './clients.ts'
import type { Emulator } from './emulator/start.ts'
import { createdBy, type Part } from './parts.ts'
import { run } from './shell.ts'

const TEST = [join(import.meta.dirname, 'run.ts'), '--target', 'running-emulator']

/** Runs the test itself in the ways in which it can go wrong on AWS, on an emulator that outlives these runs. */
export async function rehearse(folder: string, emulator: Emulator): Promise<void> {
  const report = join(folder, 'rehearsal.md')
  const args = (...more: readonly string[]) => [...TEST, '--report', report, '--only', ...more]
  const existing = (part: Part) => Promise.all(createdBy([part]).map(({ exists }) => exists()))

  await writeFile(emulator.refusedStatements, 'REMOVE "shard" .* "redrives" = ')
  const refused = await run(process.execPath, args('assumptions')).finally(() => rm(emulator.refusedStatements))
  const written = await readFile(report, 'utf8')
  assert.equal(refused.code, 1, refused.out + refused.err)
  assert.match(
    written,
    /✗ mark a redriven row.*\n +UPDATE "[\w-]+" SET "expires" = \? SET "sent" = \? REMOVE "shard" .*\n +ValidationError/,
  )
  assert.match(written, /✓ claim an event/)
  assert.match(written, /arn:aws:dynamodb:[\w-]+:<account>:/)
  assert.deepEqual(await existing('assumptions'), [false, false])

  let meanwhile = ''
  const interruptIf = (printed: string): boolean => {
    if (!printed.includes('✓')) return false
    meanwhile = readFileSync(report, 'utf8')
    return true
  }
  const interrupted = await run(process.execPath, args('assumptions'), { interruptIf })
  assert.deepEqual([interrupted.code, interrupted.signal], [130, null], interrupted.out + interrupted.err)
  assert.match(meanwhile, /table dynamodb-outbox-check: may be left/)
  assert.match(await readFile(report, 'utf8'), /: interrupted(.|\n)*## Not deleted\n\nNothing/)
  assert.deepEqual(await existing('assumptions'), [false, false])

  const TemplateBody = JSON.stringify({ Resources: { Queue: { Type: 'AWS::SQS::Queue' } } })
  await new CloudFormationClient(TIME_LIMITS).send(new CreateStackCommand({ StackName: 'GreenShop', TemplateBody }))
  await rm(report)
  const taken = await run(process.execPath, args('stacks'))
  assert(!existsSync(report), 'With a report, the workflow would delete the stack that the test has found')
  assert.deepEqual(
    [taken.code, await existing('stacks')],
    [2, [false, true]],
    'It must not touch a stack that it finds',
  )
  const cleaned = await run(process.execPath, args('stacks', '--clean-up'))
  assert.deepEqual([cleaned.code, await existing('stacks')], [0, [false, false]])
}
