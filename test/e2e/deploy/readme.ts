import { existsSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { checkCycles } from '../../support/cdk/cycles.ts'
import { readBlocks } from '../../support/project/pages.ts'
import { packTarball } from '../../support/project/tarball.ts'
import { follow, typeDocumented, writeFiles } from './pages.ts'
import { eventually, type } from './shell.ts'

const START = `import { handler } from './place-order'
handler({ orderId: 'dev', customerId: 'dev', item: 'tea' })`

/** Only writes the files of docs/start/get-started.md and installs its packages, for parts that run without the first pages. */
export async function installShop(shop: string): Promise<void> {
  // A failed installation leaves package.json behind. Without the command, npx would download a package of that name.
  if (existsSync(join(shop, 'node_modules/.bin/dynamodb-outbox'))) return
  process.env['OUTBOX_PACKAGE'] = await packTarball(join(shop, '..'))
  await mkdir(shop, { recursive: true })
  for (const block of await readBlocks('docs/start/get-started.md')) {
    if (block.kind === 'file') await writeFile(join(shop, block.name), block.text)
    else for (const line of block.lines.filter((one) => one.startsWith('npm '))) await type(line, shop)
  }
}

/** Follows the first pages as a reader does, in the empty folder `shop`. Later pages need what is installed there. */
export async function followFirstPages(shop: string): Promise<void> {
  process.env['OUTBOX_PACKAGE'] = await packTarball(join(shop, '..'))
  try {
    await follow('docs/start/get-started.md', shop)
    const scan = 'aws dynamodb scan --table-name shop'
    await eventually('the shipment', async () => (await type(scan, shop)).includes('shipment/order-1'))
    await writeFile(join(shop, 'start.ts'), START)
    await type('npm pkg set scripts.start="tsx start.ts"', shop)
    await follow('docs/guides/console.md', shop)
    await follow('docs/guides/testing.md', join(shop, 'testing'))
    // Inside, so that it finds the CDK that the shop has installed.
    await followReadme(join(shop, 'readme'))
    for (const app of [shop, join(shop, 'readme')]) checkCycles(join(app, 'cdk.out'))
  } finally {
    if (existsSync(join(shop, 'cdk.json'))) await type('npx cdk destroy --force', shop)
  }
}

/** Other steps deploy the sample. README's own app is only synthesized, because it sends a mail and retains its tables. */
async function followReadme(folder: string): Promise<void> {
  await writeFiles('README.md', folder)
  await follow('README.md#install-it', folder)
  await follow('README.md#run-it', folder)
  // What README installs must be enough for the runbook's first commands.
  await follow('docs/operate/runbook.md#runbook', folder)
  await typeDocumented('docs/start/get-started.md#7-deploy-it', 'echo ', folder)
  await type('../node_modules/.bin/cdk synth --quiet', folder)
}
