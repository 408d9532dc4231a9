import { readdirSync, readFileSync } from 'node:fs'
import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { Template } from 'aws-cdk-lib/assertions'
import { expect, onTestFinished, vi } from 'vitest'
import { ensureBundles, largestMemory } from '../../support/cdk/cdk.ts'
import { checkCycles } from '../../support/cdk/cycles.ts'
import { gapsIn } from '../../support/gaps.ts'
import { environmentOf, relayMay, triggersOf } from '../cdk/kit.ts'
import { writePage } from './open-page.ts'

/**
 * Synthesizes a CDK app from a documentation page, without bundling its Lambda functions. Returns a function that loads
 * a stack's template by name. `more` maps the paths of additional files to their contents.
 */
export async function synthesizeApp(page: string, app: string, more: Readonly<Record<string, string>> = {}) {
  ensureBundles()
  const folder = await writePage(page)
  for (const [name, code] of Object.entries(more)) {
    await mkdir(dirname(join(folder, name)), { recursive: true })
    await writeFile(join(folder, name), code)
  }
  const context = { 'aws:cdk:bundling-stacks': [], 'aws:cdk:disable-asset-staging': true }
  const env = { CDK_OUTDIR: 'cdk.out', CDK_CONTEXT_JSON: JSON.stringify(context), CDK_VALIDATION: 'false' }
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value)
  const cwd = process.cwd()
  onTestFinished(() => {
    process.chdir(cwd)
    vi.unstubAllEnvs()
  })
  // When they run from source instead of an installed package, the constructs load their Lambda bundles from `dist` in
  // the working directory.
  await symlink(join(cwd, 'dist'), join(folder, 'dist'))
  process.chdir(folder)
  await import(join(folder, app))
  // A CDK app synthesizes automatically on `beforeExit`, so emit that event.
  process.emit('beforeExit', 0)
  checkCycles(join(folder, 'cdk.out'))
  // The CDK writes warning and info annotations either to manifest.json or to each stack's metadata file.
  const notes = readdirSync('cdk.out').filter((name) => /(manifest|metadata)\.json$/.test(name))
  expect(gapsIn(notes.map((name) => readFileSync(join('cdk.out', name), 'utf8')))).toEqual([])
  return (stack: string) =>
    Template.fromJSON(JSON.parse(readFileSync(join(folder, `cdk.out/${stack}.template.json`), 'utf8')))
}

/**
 * Asserts the wiring of the sample shop that several pages use, in which `PlaceOrder` sends events to `ShipOrder`.
 * `more` lists additional expected event source mappings.
 */
export function expectShop(template: Template, ...more: string[]): void {
  expect(largestMemory(template), 'the limit of some new accounts').toBe(512)
  expect(environmentOf(template, 'PlaceOrder')['OUTBOX_TABLE']).toBe('OutboxTable')
  expect(relayMay(template)).toContain('Allow sqs:SendMessage on OutboxShippingQueue.Arn')
  expect(triggersOf(template)).toEqual([
    'OutboxRelayWakeUps.Arn → OutboxRelay',
    'OutboxRelayHandOvers.Arn → OutboxRelay',
    'OutboxTable.StreamArn → OutboxRelay',
    'OutboxShippingQueue.Arn → ShipOrder',
    ...more,
  ])
}
