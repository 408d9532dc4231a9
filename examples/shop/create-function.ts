import { resolve } from 'node:path'
import { Duration, RemovalPolicy, Validations } from 'aws-cdk-lib'
import { Role, ServicePrincipal } from 'aws-cdk-lib/aws-iam'
import { Architecture, Runtime } from 'aws-cdk-lib/aws-lambda'
import { type BundlingOptions, LogLevel, NodejsFunction, OutputFormat } from 'aws-cdk-lib/aws-lambda-nodejs'
import { LogGroup, RetentionDays } from 'aws-cdk-lib/aws-logs'
import type { Construct } from 'constructs'

/** Bundles an ES module for Node 26, with the AWS SDK. */
const BUNDLING: BundlingOptions = {
  format: OutputFormat.ESM,
  target: 'node26',
  // Prefers the ES modules of the SDK, so that esbuild can remove unused code.
  mainFields: ['module', 'main'],
  minify: true,
  logLevel: LogLevel.WARNING,
  bundleAwsSDK: true,
  // CommonJS dependencies load Node's modules with `require`.
  banner: "import{createRequire}from'node:module';const require=createRequire(import.meta.url);",
}

/** Creates a function from a file in `functions`. The installed esbuild bundles it, without Docker. */
export function createFunction(
  scope: Construct,
  id: string,
  props: { readonly file: string; readonly description: string; readonly environment: Record<string, string> },
): NodejsFunction {
  const { file, description, environment } = props
  const logGroup = new LogGroup(scope, `${id}Logs`, {
    retention: RetentionDays.ONE_MONTH,
    removalPolicy: RemovalPolicy.DESTROY,
  })
  const role = new Role(scope, `${id}Role`, { assumedBy: new ServicePrincipal('lambda.amazonaws.com'), description })
  logGroup.grantWrite(role)
  const created = new NodejsFunction(scope, id, {
    description,
    entry: resolve(import.meta.dirname, 'functions', file),
    runtime: Runtime.NODEJS_26_X,
    architecture: Architecture.ARM_64,
    memorySize: 512,
    timeout: Duration.seconds(30),
    environment,
    role,
    logGroup,
    bundling: BUNDLING,
  })
  // cdk-nag accepts only the newest runtime that the installed CDK knows.
  Validations.of(created).acknowledge({ id: 'AwsSolutions-L1', reason: 'The shop is tested on Node 26.' })
  return created
}
