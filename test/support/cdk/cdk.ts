import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { App, Stack, type StackProps } from 'aws-cdk-lib'
import { Template } from 'aws-cdk-lib/assertions'
import { Code, type FunctionProps, Function as LambdaFunction, Runtime } from 'aws-cdk-lib/aws-lambda'
import type { Construct } from 'constructs'
import { inject } from 'vitest'
import { waitFor } from '../../../src/testing/wait.ts'
import { checkCycles } from './cycles.ts'

/** The flags that `cdk init` sets in a new app. */
const FLAGS: Record<string, unknown> = JSON.parse(
  readFileSync(createRequire(import.meta.url).resolve('aws-cdk-lib/recommended-feature-flags.json'), 'utf8'),
)

/**
 * Bundles relay and sweeper if they are not built yet. Several tests may do this at once, because each file is written
 * in one step.
 */
export function ensureBundles(): void {
  const isBuilt = (name: string): boolean =>
    ['index.mjs', 'package-lock.json'].every((file) => existsSync(`dist/functions/${name}/${file}`))
  if (['relay', 'sweeper', 'all-destinations', 'verifier'].every(isBuilt)) return

  const { status, stderr } = spawnSync(process.execPath, ['functions/build.ts', '--quiet'], { encoding: 'utf8' })
  if (status !== 0) throw new Error(`functions/build.ts failed: ${stderr}`)
}

/** Builds the templates from the current sources, once in a run. Other test files wait for the one that began. */
export async function ensureTemplates(): Promise<void> {
  const folder = join(inject('testFiles'), 'templates')
  const failure = join(folder, 'failure')
  try {
    mkdirSync(folder)
  } catch {
    await waitFor(() => existsSync(join(folder, 'ended')), { describe: () => 'the templates' })
    if (existsSync(failure)) throw new Error(readFileSync(failure, 'utf8'))
    return
  }
  try {
    ensureBundles()
    execFileSync(process.execPath, ['cdk/template/build-template.ts'], { stdio: 'pipe' })
  } catch (error) {
    writeFileSync(failure, String(error))
    throw error
  } finally {
    writeFileSync(join(folder, 'ended'), '')
  }
}

export type Resource = {
  readonly Type: string
  readonly Properties: Record<string, unknown>
  readonly DependsOn?: readonly string[]
  readonly DeletionPolicy?: string
  readonly UpdateReplacePolicy?: string
}

type AppOptions = {
  /** Added to the flags. `false`: no context and no flags. */
  readonly context?: Record<string, unknown> | false
  /**
   * Whether to check templates against CloudFormation's own rules, and fail if they are broken. This takes seconds in
   * each app.
   */
  readonly validate?: boolean
}

class CheckedApp extends App {
  override synth(...options: Parameters<App['synth']>): ReturnType<App['synth']> {
    const assembly = super.synth(...options)
    checkCycles(assembly.directory)
    return assembly
  }
}

export function createApp({ context = {}, validate = false }: AppOptions = {}): App {
  ensureBundles()
  return new CheckedApp({
    outdir: mkdtempSync(join(inject('testFiles'), 'app-')),
    treeMetadata: false,
    analyticsReporting: false,
    builtinCloudFormationValidation: validate,
    context: { 'aws:cdk:disable-asset-staging': true, ...(context === false ? {} : { ...FLAGS, ...context }) },
  })
}

/** Synthesizes one stack, as in an app that `cdk init` has created. */
export function synthesise(build: (stack: Stack) => void, props?: StackProps): Template {
  const stack = new Stack(createApp(), 'Stack', props)
  build(stack)
  return Template.fromStack(stack)
}

/** A function as a user may have it. */
export function someFunction(scope: Construct, id = 'Handler', props: Partial<FunctionProps> = {}): LambdaFunction {
  return new LambdaFunction(scope, id, {
    runtime: Runtime.NODEJS_26_X,
    handler: 'index.handler',
    code: Code.fromInline('exports.handler = async () => {}'),
    ...props,
  })
}

/** The resources of one type, by their logical ids without the hash. */
export function resourcesOf(template: Template, type: string): Record<string, Resource> {
  return Object.fromEntries(
    Object.entries(template.findResources(type)).map(([id, resource]) => [readable(id), resource as Resource]),
  )
}

/** The only resource of a type whose logical id, without its hash, ends with `name`. */
export function resourceOf(template: Template, type: string, name: string): Resource {
  const found = Object.entries(resourcesOf(template, type)).filter(([id]) => id.endsWith(name))
  const [entry] = found
  if (entry === undefined || found.length > 1)
    throw new Error(`${found.length} of ${type} end in ${name}: ${Object.keys(resourcesOf(template, type))}`)
  return entry[1]
}

function readable(id: string): string {
  return id.replace(/[0-9A-F]{8}$/, '')
}

/** An intrinsic function as text: `Table.Arn/index/pending`. */
export function textOf(value: unknown): string {
  if (typeof value === 'string') return value
  if (Array.isArray(value)) return value.map(textOf).join(', ')
  const [[name, argument] = ['', undefined]] = Object.entries(value as Record<string, unknown>)
  if (name === 'Ref') return readable(String(argument))
  if (name === 'Fn::GetAtt') return (argument as string[]).map(readable).join('.')
  if (name === 'Fn::Join') return (argument as [string, unknown[]])[1].map(textOf).join('')
  if (name === 'Fn::GetStackOutput')
    return (argument as { OutputName: string }).OutputName.replace(/^PublishOutput/, '')
  return JSON.stringify(value)
}

type Statement = {
  readonly Effect: string
  readonly Action: string | readonly string[]
  readonly Resource: unknown
  readonly Principal?: unknown
  readonly Condition?: unknown
}

export function statementsIn(resource: Resource): readonly Statement[] {
  return (resource.Properties['PolicyDocument'] as { Statement: readonly Statement[] }).Statement
}

/** What a policy allows, as sorted lines such as `Allow sqs:SendMessage on Queue.Arn`. */
export function permissionsOf(template: Template, policy: string): readonly string[] {
  return statementsIn(resourceOf(template, 'AWS::IAM::Policy', policy))
    .map(({ Effect, Action, Resource }) => `${Effect} ${[Action].flat().join(', ')} on ${textOf(Resource)}`)
    .sort()
}

/** The memory of a template's largest Lambda function, in MB. */
export function largestMemory(template: Template): number {
  const functions = Object.values(template.findResources('AWS::Lambda::Function'))
  return Math.max(...functions.map(({ Properties }) => Number(Properties.MemorySize ?? 128)))
}
