import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { EventView } from '../../../src/ops/index.ts'
import { outbox } from './outbox-command.ts'
import { follow } from './pages.ts'
import { eventually, type } from './shell.ts'

const REGIONS = 'us-east-1 eu-central-1 cn-north-1 us-gov-west-1'
const CREATE = 'aws cloudformation create-stack --capabilities CAPABILITY_IAM CAPABILITY_AUTO_EXPAND'
const ID = '--logical-resource-id PlaceOrder --query "*.PhysicalResourceId" --output text'

/**
 * Follows docs/guides/without-cdk.md in a folder of the shop. Its functions write events: the one for the Serverless Framework, and the
 * one for SAM, whose own command is not needed for that.
 */
export async function deployTemplate(folder: string): Promise<void> {
  await type('aws s3 mb s3://my-code')
  await follow('docs/guides/without-cdk.md', folder)
  await type(`cfn-lint --regions ${REGIONS} -- infra/template.json && cfn-lint template.yaml`, folder)
  await checkTerraform(folder)

  await type(
    `aws cloudformation package --template-file template.yaml --s3-bucket my-code --output-template-file packaged.yaml
    ${CREATE} --stack-name place-order --template-body file://packaged.yaml
    echo '{ "orderId": "o-2" }' > order.json`,
    folder,
  )
  await eventually('the function', async () => {
    const name = await type(`aws cloudformation describe-stack-resource --stack-name place-order ${ID}`)
    await type(`aws lambda invoke --function-name ${name.trim()} --payload fileb://order.json answer.json`, folder)
  })
  for (const order of ['o-1', 'o-2'])
    await eventually('the event to be handled', async () => {
      const { json } = await outbox<EventView>('show', 'shop', `placed/${order}`, '--system', 'shop-outbox')
      assert.deepEqual(
        json.handlers.map(({ status }) => status),
        ['done'],
      )
    })
}

/** No package registry has its AWS provider. So this reads the file, and looks for the names that are in it. */
async function checkTerraform(folder: string): Promise<void> {
  const printed = await type('hcl2tojson --quiet --no-explicit-blocks --strip-string-quotes outbox.tf', folder)
  const { locals, resource } = JSON.parse(printed)
  const { Parameters } = JSON.parse(await readFile(join(folder, 'infra/template.json'), 'utf8'))
  const { parameters } = Object.assign({}, ...resource).aws_cloudformation_stack.outbox
  assert.deepEqual(Object.keys(parameters), Object.keys(Parameters))
  const archives = (await type('ls infra/*.zip', folder)).match(/\w+(?=\.zip)/g)
  assert.deepEqual(locals[0].functions.match(/\w+(?=")/g).toSorted(), archives)
}
