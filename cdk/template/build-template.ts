import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { App } from 'aws-cdk-lib'
import { formatTemplate } from './format-template.ts'
import { TemplateStack } from './template-stack.ts'

/** `node cdk/template/build-template.ts`: writes the two templates in dist/functions, which `dynamodb-outbox template` copies. */
const outdir = mkdtempSync(join(tmpdir(), 'outbox-template-'))
process.once('exit', () => rmSync(outdir, { recursive: true, force: true }))

type Resource = { readonly Properties: object; DependsOn?: readonly string[] }

function build(verify: boolean): string {
  const app = new App({
    outdir,
    context: { '@aws-cdk/aws-iam:minimizePolicies': true },
    analyticsReporting: false,
    treeMetadata: false,
    builtinCloudFormationValidation: false,
  })
  const { stackName } = new TemplateStack(app, 'Outbox', { verify })
  const { template } = app.synth().getStackByName(stackName)

  // Remove each `DependsOn` entry that a `Ref` or `Fn::GetAtt` already implies, because cfn-lint warns about those.
  for (const resource of Object.values<Resource>(template.Resources)) {
    const properties = JSON.stringify(resource.Properties)
    const others = resource.DependsOn?.filter((id) => !properties.includes(`"${id}"`)) ?? []
    if (others.length > 0) resource.DependsOn = others
    else delete resource.DependsOn
  }

  return formatTemplate(template)
}

writeFileSync('dist/functions/template.json', build(false))
writeFileSync('dist/functions/template-verify.json', build(true))
