import { readdirSync, readFileSync } from 'node:fs'
import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { Template } from 'aws-cdk-lib/assertions'
import { expect, onTestFinished, vi } from 'vitest'
import { ensureBundles } from '../../support/cdk.ts'
import { checkCycles } from '../../support/cycles.ts'
import { gapsIn } from '../../support/gaps.ts'
import { environmentOf, relayMay, triggersOf } from '../cdk/kit.ts'
import { writePage } from './open-page.ts'

/**
 * Runs a CDK app of a page as `cdk synth` does, but bundles none of its functions. Returns the templates of the stacks.
 * `more`: files that are not on the page.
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
  // Outside of a package, the constructs look for their bundles here.
  await symlink(join(cwd, 'dist'), join(folder, 'dist'))
  process.chdir(folder)
  await import(join(folder, app))
  // An app writes its templates when its process ends.
  process.emit('beforeExit', 0)
  checkCycles(join(folder, 'cdk.out'))
  // Warnings and info are in the manifest, or in a file of their stack.
  const notes = readdirSync('cdk.out').filter((name) => /(manifest|metadata)\.json$/.test(name))
  expect(gapsIn(notes.map((name) => readFileSync(join('cdk.out', name), 'utf8')))).toEqual([])
  return (stack: string) =>
    Template.fromJSON(JSON.parse(readFileSync(join(folder, `cdk.out/${stack}.template.json`), 'utf8')))
}

/** Several pages have the same shop: the events of `PlaceOrder` go to `ShipOrder`. `more`: the page's other triggers. */
export function expectShop(template: Template, ...more: string[]): void {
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
