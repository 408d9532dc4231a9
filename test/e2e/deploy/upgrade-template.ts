import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { InvokeCommand } from '@aws-sdk/client-lambda'
import { folderOf, LAST_RELEASE, type Release } from '../../support/project/released.ts'
import { lambda, resourceId, resourceIds } from './sample.ts'
import { type } from './shell.ts'
import { createBucket, lowerSweeperMemory } from './template.ts'

const STACK = 'upgraded-template'
const CONSUMER = `export const shipping = { name: 'shipping', handlers: [{ name: 'ship', types: ['order.placed'] }] }`

/** Deploys the last release's template, and then this checkout's from the same command. Only for the emulator. */
export async function upgradeTemplate(folder: string): Promise<string> {
  await mkdir(folder, { recursive: true })
  await writeFile(join(folder, 'shipping.mjs'), CONSUMER)
  await createBucket()

  const deploy = async (version: Release | 'main'): Promise<Readonly<Record<string, string | undefined>>> => {
    await type('node functions/build.ts --quiet && node cdk/template/build-template.ts', folderOf(version))
    const cli = join(folderOf(version), 'src/cli/bin.ts')
    await type(`node ${cli} template shipping.mjs --out infra --yes && zip infra/shipping.zip shipping.mjs`, folder)
    await lowerSweeperMemory(folder)
    await type(`aws s3 cp infra/ s3://my-code/${version}/ --recursive`, folder)
    const parameters = `--parameter-overrides CodeBucket=my-code CodeFolder=${version}`
    const stack = `--stack-name ${STACK} --template-file infra/template.json --s3-bucket my-code`
    await type(`aws cloudformation deploy ${stack} --capabilities CAPABILITY_IAM ${parameters}`, folder)
    return resourceIds(STACK)
  }

  const before = await deploy(LAST_RELEASE)
  try {
    assert.partialDeepStrictEqual(await deploy('main'), before)
    await verifyOnce(STACK)
    assert(await resourceId('OutboxShippingAlarmsHandlerErrors', STACK))
    return `${Object.keys(before).length} resources are the same`
  } finally {
    await type(`aws cloudformation delete-stack --stack-name ${STACK}`, folder)
  }
}

/** Checks that a stack has a verifier that can read each ledger, and that finds no loss. */
export async function verifyOnce(stack: string): Promise<void> {
  const FunctionName = await resourceId('OutboxVerifier8A659242', stack)
  const { Payload } = await lambda.send(new InvokeCommand({ FunctionName }))
  const { unaccounted, unchecked, isLate } = JSON.parse(Payload?.transformToString() ?? '')
  assert.deepEqual({ unaccounted, unchecked, isLate }, { unaccounted: 0, unchecked: [], isLate: false })
}
