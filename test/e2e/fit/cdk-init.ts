import assert from 'node:assert/strict'
import { globSync } from 'node:fs'
import { readFile, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { readBlocks } from '../../support/pages.ts'
import { ROOT, typeUntil } from '../deploy/shell.ts'

/* Follows the guides for middy and Jest in a project from `cdk init`, which uses CommonJS. */

/** Runs a command in the project's folder, and returns its output. Rejects if it fails. */
export type Shell = (command: string) => Promise<string>

const SAMPLES = {
  'docs/guides/logs-and-traces.md': ['ship-order.ts', 'ship-order-lambda.mts'],
  'docs/guides/testing.md': ['shop.ts', 'jest.config.js', 'jest.setup.cjs', 'test/shop.test.ts'],
}

const FILES = {
  'bin/shop.ts': `import { App, Duration, Stack } from 'aws-cdk-lib'
    import { Runtime } from 'aws-cdk-lib/aws-lambda'
    import { NodejsFunction } from 'aws-cdk-lib/aws-lambda-nodejs'
    import { TransactionalOutbox } from 'dynamodb-outbox/cdk'
    import { shipping } from '../ship-order.js'

    const stack = new Stack(new App(), 'Shop')
    const settings = { runtime: Runtime.NODEJS_24_X, memorySize: 512, timeout: Duration.seconds(30) }
    const handler = new NodejsFunction(stack, 'Ship', { ...settings, entry: 'ship-order-lambda.mts' })
    new TransactionalOutbox(stack, 'Outbox').addConsumer('Shipping', { handler, consumer: shipping })`,
  'place-order.ts': "import { placeOrder } from './shop.js'\nvoid placeOrder('o-1')",
}

/** Uses the CDK CLI of this repository, which saves installing it. */
export async function createCdkProject(folder: string, shell: Shell): Promise<void> {
  const cdk = `CDK_DISABLE_CLI_TELEMETRY=true "${join(ROOT, 'node_modules/.bin/cdk')}"`
  await shell(`${cdk} init app --language typescript --project-name shop --generate-only --no-notices`)
  await symlink('../node_modules', join(folder, 'node_modules'))
  for (const [name, text] of Object.entries(FILES)) await writeFile(join(folder, name), text)
  for (const [page, names] of Object.entries(SAMPLES)) {
    const files = (await readBlocks(page)).filter((block) => block.kind === 'file')
    for (const name of names) {
      const file = files.find((one) => one.name === name) ?? assert.fail(`${page} has no sample ${name}`)
      await writeFile(join(folder, name), file.text)
    }
  }
}

export async function useCdkProject(folder: string, shell: Shell): Promise<void> {
  await shell('jest')

  await shell('CDK_OUTDIR=cdk.out tsx bin/shop.ts')
  assert.match(await readFile(join(folder, 'cdk.out/Shop.template.json'), 'utf8'), /order\.placed/)
  const [bundle] = globSync('cdk.out/asset.*/index.js', { cwd: folder })
  assert.match(await shell(`node -p "typeof require('./${bundle}').handler.use"`), /function/)

  assert.match(await shell('dynamodb-outbox template ship-order.ts --out infra --json'), /"shipping"/)
  assert.match(await shell('dynamodb-outbox map ship-order-lambda.mts --json'), /"shipping/)
  const dev = 'node_modules/.bin/dynamodb-outbox dev --port 0 --no-open'
  await typeUntil(
    `${dev} ship-order-lambda.mts --table orders=orderId -- node --import tsx place-order.ts`,
    /function_request_id.*shipping\/ship \(.*: done/s,
    folder,
  )

  await shell('cp ship-order-lambda.mts wrong.ts')
  const cure = /move only the wrapper .* to an \.mts file/
  await assert.rejects(shell('dynamodb-outbox map wrong.ts'), cure)
  await typeUntil(`${dev} wrong.ts`, cure, folder)
}
