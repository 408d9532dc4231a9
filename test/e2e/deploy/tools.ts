import assert from 'node:assert/strict'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import {
  InvokeCommand,
  UpdateEventSourceMappingCommand,
  UpdateFunctionConfigurationCommand,
} from '@aws-sdk/client-lambda'
import { readCommands } from '../../support/project/pages.ts'
import { follow, writeFiles } from './pages.ts'
import { lambda, resourceId } from './sample.ts'
import { ROOT, type } from './shell.ts'
import {
  createBucket,
  failOnce,
  findingsAboutConsumer,
  mappingOf,
  moveToOwnFunctions,
  ownFunction,
  PAGE,
  releasedCli,
  STACK,
} from './template.ts'
import { removeStack } from './things.ts'

/* The recipes whose tools are too large for CI. `sam` and `tofu` must be on the PATH. */

/** So that no tool talks to its makers. */
const QUIET = { SAM_CLI_TELEMETRY: '0', CHECKPOINT_DISABLE: '1', PULUMI_SKIP_UPDATE_CHECK: 'true' }

export async function silenceSam(folder: string): Promise<void> {
  // SAM has no switch for its update check, which it skips for a week after the last one.
  await mkdir(folder, { recursive: true })
  await writeFile(join(folder, 'metadata.json'), JSON.stringify({ lastVersionCheck: Date.now() / 1000 }))
  Object.assign(process.env, QUIET, { __SAM_CLI_APP_DIR: folder })
}

/** Moves the template of the last release to SAM. Then it takes `ReportBatchItemFailures` and its variable away. */
export async function deployWithSam(folder: string): Promise<void> {
  await silenceSam(folder)
  const released = await releasedCli()
  try {
    await moveToOwnFunctions(folder, released, (app) => follow('docs/guides/without-cdk.md#sam', app))

    const consumer = await ownFunction('ship-order')
    const attached = await type(`aws iam list-attached-role-policies --role-name ${consumer.Role?.split('/').at(-1)}`)
    assert.match(attached, /ShippingPolicy/)
    assert.doesNotMatch(attached, /SQSQueueExecutionRole/)
    const { OUTBOX_BATCH_ITEM_FAILURES: _, ...Variables } = consumer.Environment?.Variables ?? {}
    const { FunctionName } = consumer
    await lambda.send(new UpdateFunctionConfigurationCommand({ FunctionName, Environment: { Variables } }))
    await lambda.send(
      new UpdateEventSourceMappingCommand({ UUID: await mappingOf(consumer), FunctionResponseTypes: [] }),
    )
    await failOnce()
    assert.match((await findingsAboutConsumer()).join('\n'), /^mapping .* partial batch failures: No event is lost.*$/)
  } finally {
    for (const stack of ['shop', STACK]) await removeStack(stack)
  }
}

const PROVIDER = `terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}
provider "aws" {
  s3_use_path_style = true
}`

/** `TF_PLUGIN_DIR` can name a folder with the AWS provider, which is then not downloaded. */
export async function deployWithOpenTofu(folder: string): Promise<void> {
  Object.assign(process.env, QUIET)
  await writeFiles(`${PAGE}#the-code`, folder)
  await writeFile(join(folder, 'provider.tf'), PROVIDER)
  await createBucket()
  const plugins = process.env['TF_PLUGIN_DIR']
  const names = {
    'terraform init': plugins ? `tofu init -plugin-dir=${plugins}` : 'tofu init',
    'terraform apply': 'tofu apply -auto-approve -no-color',
  }
  await follow('docs/guides/without-cdk.md#the-template', folder)
  await follow('docs/guides/without-cdk.md#terraform', folder, names)
  await failOnce()
  assert.deepEqual(await findingsAboutConsumer(), [])
  const mapping = async (): Promise<string> => mappingOf(await ownFunction('ship-order'))
  const first = await mapping()
  // A new type and other files replace the code in the bucket, and update the stack.
  const consumer = join(folder, 'src/ship-order.ts')
  await writeFile(
    consumer,
    (await readFile(consumer, 'utf8')).replace("'order.placed'", "['order.placed', 'order.paid']"),
  )
  const [template] = await readCommands(`${PAGE}#the-template`)
  const [bundle] = await readCommands(`${PAGE}#terraform`)
  await type(`${template?.replace('--yes', '--yes --verify')} && ${bundle} && ${names['terraform apply']}`, folder)
  assert.equal(await mapping(), first, 'The update has replaced the mapping')
  await failOnce()
  await type(`${names['terraform apply']} -replace=aws_lambda_event_source_mapping.shipping`, folder)
  assert.notEqual(await mapping(), first)
  const FunctionName = await resourceId('OutboxVerifier8A659242', STACK)
  const { FunctionError, Payload } = await lambda.send(new InvokeCommand({ FunctionName }))
  assert.equal(FunctionError, undefined, Payload?.transformToString())
  await type('tofu destroy -auto-approve -no-color', folder)
}

/** Gives the stack the outputs of its template, and prints each resource with the inputs that it got. */
const MOCKS = `import { readFileSync } from 'node:fs'
import * as pulumi from '@pulumi/pulumi'
const keys = Object.keys(JSON.parse(readFileSync('infra/template.json', 'utf8')).Outputs)
const outputs = Object.fromEntries(keys.map((key) => [key, '<' + key + '>']))
pulumi.runtime.setMocks({
  call: ({ inputs }) => inputs,
  newResource: ({ type, name, inputs }) => {
    console.log(type, name, JSON.stringify(inputs))
    return { id: name, state: { name, arn: 'arn:' + name, bucket: name, bucketRegionalDomainName: name, outputs, ...inputs } }
  },
}).then(() => require('./index.ts'))`

export async function mockPulumi(folder: string): Promise<void> {
  await writeFiles(`${PAGE}#the-code`, folder)
  await writeFiles(`${PAGE}#pulumi`, folder)
  await follow('docs/guides/without-cdk.md#the-template', folder)
  await writeFile(join(folder, 'package.json'), '{ "private": true }')
  await writeFile(join(folder, 'mocks.ts'), MOCKS)
  await type('npm install --ignore-scripts --no-audit @pulumi/pulumi@3 @pulumi/aws@7', folder)
  const settings = '--ignoreConfig --noEmit --strict --skipLibCheck --module nodenext --types node'
  await type(`${join(ROOT, 'node_modules/.bin/tsc')} ${settings} index.ts`, folder)
  const printed = await type('../node_modules/.bin/tsx mocks.ts', folder, { ...process.env, ...QUIET })
  assert.doesNotMatch(printed, /undefined/)
  assert.equal(printed.match(/:BucketObjectv2 /g)?.length, 3)
  assert.match(printed, /:Stack shop-outbox .*"https:\/\/outbox-code\/[0-9a-f]{16}\/template\.json"/)
  assert.match(printed, /:Function ship-order .*"OUTBOX_CONSUMER":"<ShippingSettings>"/)
  assert.match(printed, /:RolePolicyAttachment ship-order-1 .*<ShippingPolicy>/)
  assert.match(printed, /:EventSourceMapping shipping (?=.*<ShippingQueueArn>)(?=.*ReportBatchItemFailures)/)
}
