import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { typeCommands } from './pages.ts'
import { type } from './shell.ts'
import { LINT, PAGE } from './template.ts'
import { silenceSam } from './tools.ts'

/* Three ways to deploy a folder's SAM template, in which the outbox is nested. */

export const NESTED = `${PAGE}#nest-the-outbox-in-a-sam-stack`

/** The SAM CLI is too large for CI. These commands do the same, and the emulator runs SAM's own transform. */
const WITHOUT_SAM = {
  "npx -c 'sam build'":
    'npx esbuild src/place-order.ts --bundle --platform=node --outdir=src && aws cloudformation package --template-file template.yaml --s3-bucket my-code --output-template-file packaged.yaml',
  'sam deploy': 'aws cloudformation deploy --template-file packaged.yaml',
  ' --resolve-s3': '',
}

export async function deployWithSamCli(folder: string): Promise<void> {
  await lint(folder)
  await silenceSam(folder)
  await typeCommands(NESTED, folder)
}

/** Applies the metadata that names each zip file, as the SAM CLI does. The AWS CLI then uploads the files. */
export async function deployLikeSamCli(folder: string): Promise<void> {
  await lint(folder)
  const path = join(folder, 'infra/template.json')
  const template = JSON.parse(await readFile(path, 'utf8'))
  for (const id of Object.keys(template.Resources)) {
    const { Metadata, Properties } = template.Resources[id]
    if (Metadata?.['aws:asset:path']) Properties[Metadata['aws:asset:property']] = Metadata['aws:asset:path']
  }
  await writeFile(path, JSON.stringify(template))
  await typeCommands('docs/guides/without-cdk.md#nest-the-outbox-in-a-sam-stack', folder, WITHOUT_SAM)
}

const UPLOADED = `TemplateURL: !Sub https://s3.\${AWS::Region}.\${AWS::URLSuffix}/my-code/nested/template.json
      Parameters:
        CodeBucket: my-code
        CodeFolder: nested`

/** Uploads the files and passes their location, which releases up to 0.8.0 require. */
export async function deployFromBucket(folder: string): Promise<void> {
  const path = join(folder, 'template.yaml')
  const parent = (await readFile(path, 'utf8')).replace(/.*aws:asset:path.*\n/, '')
  await writeFile(path, parent.replace(/TemplateURL: .*\n +Parameters:/, UPLOADED))
  await type('aws s3 cp infra/ s3://my-code/nested/ --recursive', folder)
  await typeCommands(NESTED, folder, WITHOUT_SAM)
}

const lint = (folder: string): Promise<string> => type(`${LINT} template.yaml`, folder)
