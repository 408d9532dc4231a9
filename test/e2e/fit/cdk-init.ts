import assert from 'node:assert/strict'
import { globSync } from 'node:fs'
import { mkdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { readBlocks } from '../../support/project/pages.ts'
import { TIME_LIMITS } from '../deploy/clients.ts'
import { ROOT, typeUntil } from '../deploy/shell.ts'

/*
 * Follows README and the guides for middy and Jest in a project from `cdk init`, which uses CommonJS. Like many real
 * projects, it also has a base tsconfig from a package, and a client with a fixed Region.
 */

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
    const settings = { runtime: Runtime.NODEJS_26_X, memorySize: 512, timeout: Duration.seconds(30) }
    const handler = new NodejsFunction(stack, 'Ship', { ...settings, entry: 'ship-order-lambda.mts' })
    new TransactionalOutbox(stack, 'Outbox').addConsumer('Shipping', { handler, consumer: shipping })`,
  'place-order.ts': "import { placeOrder } from './shop.js'\nvoid placeOrder('o-1')",
  'client.ts': `import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
    import { DynamoDBDocumentClient } from '@aws-sdk/lib-dynamodb'

    export const connect = () => DynamoDBDocumentClient.from(new DynamoDBClient({ ...${JSON.stringify(TIME_LIMITS)}, region: 'eu-west-2' }))`,
  'test/timer.test.ts': `import { createOutbox } from 'dynamodb-outbox'
    import { on } from 'dynamodb-outbox/consumer'
    import { redrive } from 'dynamodb-outbox/ops'
    import { type LocalAws, startLocalAws } from 'dynamodb-outbox/testing'
    import { connect } from '../client.js'

    let aws: LocalAws
    afterAll(() => aws?.stop())

    it('redrives a timer that two handlers share', async () => {
      aws = await startLocalAws({ alwaysRetry: true })
      Object.assign(process.env, aws.env)
      let isDown = true
      const received: Record<string, unknown> = {}
      const handlers = ['mail', 'charge'].map((name) =>
        on('order.due', name, ({ data }, { envelope }) => {
          if (isDown && name === 'charge') throw new Error('The bank is down')
          received[name] = { data, isOwnEnvelope: envelope?.sqs instanceof Object }
        }, { maxAttempts: 2 }),
      )
      await aws.deliverTo({ name: 'billing', handlers })
      const event = { source: 'shop', type: 'order.due', data: { lines: [1] }, deliverAt: Date.now() + 3_600_000 }
      await createOutbox({ documentClient: connect() }).transact({ events: [event] })
      await aws.advanceTime(2 * 3_600_000)
      expect(aws.queue('dead-letters.fifo').depth().visible).toBe(1)

      isDown = false
      await redrive(aws.system(), { select: { all: true }, by: 'test' })
      await aws.idle()
      expect(received).toStrictEqual({
        mail: { data: { lines: [1] }, isOwnEnvelope: true },
        charge: { data: { lines: expect.any(Array) }, isOwnEnvelope: true },
      })
      expect(aws.queue('dead-letters.fifo').depth().visible).toBe(0)
    })`,
}

/** Uses the CDK CLI of this repository, which saves installing it. */
export async function createCdkProject(folder: string, shell: Shell): Promise<void> {
  const cdk = `CDK_DISABLE_CLI_TELEMETRY=true "${join(ROOT, 'node_modules/.bin/cdk')}"`
  await shell(`${cdk} init app --language typescript --project-name shop --generate-only --no-notices`)
  await symlink('../node_modules', join(folder, 'node_modules'))
  const tsconfig = join(folder, 'tsconfig.json')
  await writeFile(
    tsconfig,
    (await readFile(tsconfig, 'utf8')).replace('{', '{ "extends": "@tsconfig/node26/tsconfig.json",'),
  )
  for (const [name, text] of Object.entries(FILES)) await writeFile(join(folder, name), text)
  for (const [page, names] of Object.entries(SAMPLES)) {
    const files = (await readBlocks(page)).filter((block) => block.kind === 'file')
    for (const name of names) {
      const file = files.find((one) => one.name === name) ?? assert.fail(`${page} has no sample ${name}`)
      await writeFile(join(folder, name), file.text)
    }
  }
}

/** Runs README's program with the project's client. It gets its own folder, because a guide has a `shop.ts` too. */
async function runReadme(project: string): Promise<void> {
  const files = (await readBlocks('README.md')).filter((block) => block.kind === 'file')
  const shop = files.find(({ name }) => name === 'shop.ts')?.text ?? ''
  const withClient = shop.replace('createOutbox()', 'createOutbox({ documentClient: connect() })')
  assert.notEqual(withClient, shop)
  const folder = join(project, 'readme')
  await mkdir(folder)
  await writeFile(join(folder, 'shop.ts'), `import { connect } from '../client.js'\n${withClient}`)
  const [, args] = /^npx dynamodb-outbox dev (.+)/m.exec(await readFile(join(ROOT, 'README.md'), 'utf8')) ?? []
  await typeUntil(`../node_modules/.bin/dynamodb-outbox dev --port 0 --no-open ${args}`, /Shipped.*17/, folder)
}

export async function useCdkProject(folder: string, shell: Shell): Promise<void> {
  await shell('jest')
  await runReadme(folder)

  await shell('CDK_OUTDIR=cdk.out tsx bin/shop.ts')
  assert.match(await readFile(join(folder, 'cdk.out/Shop.template.json'), 'utf8'), /order\.placed/)
  const [bundle] = globSync('cdk.out/asset.*/index.js', { cwd: folder })
  assert.match(await shell(`node -p "typeof require('./${bundle}').handler.use"`), /function/)

  assert.match(await shell('dynamodb-outbox template ship-order.ts --out infra --json'), /"shipping"/)
  assert.match(await shell('dynamodb-outbox map ship-order-lambda.mts --json'), /"shipping/)
  const dev = 'node_modules/.bin/dynamodb-outbox dev --port 0 --no-open'
  await typeUntil(
    `${dev} ship-order-lambda.mts --table orders=orderId -- node --import tsx place-order.ts`,
    /function_request_id.*shipping\/ship \(.*: handled/s,
    folder,
  )

  await shell('cp ship-order-lambda.mts wrong.ts')
  const cure = /move only the wrapper .* to an \.mts file/
  await assert.rejects(shell('dynamodb-outbox map wrong.ts'), cure)
  await typeUntil(`${dev} wrong.ts`, cure, folder)
}
