import {
  Aws,
  CfnOutput,
  CfnParameter,
  DefaultStackSynthesizer,
  Duration,
  Fn,
  type IStackSynthesizer,
  RemovalPolicy,
  Stack,
  type StackProps,
} from 'aws-cdk-lib'
import { ManagedPolicy, Role, ServicePrincipal } from 'aws-cdk-lib/aws-iam'
import { Architecture, type CfnFunction, Code, Function as LambdaFunction, Runtime } from 'aws-cdk-lib/aws-lambda'
import { LogGroup, RetentionDays } from 'aws-cdk-lib/aws-logs'
import { type ITopic, Topic } from 'aws-cdk-lib/aws-sns'
import type { Construct } from 'constructs'
import type { TransactionalOutboxProps } from '../outbox/outbox-props.ts'
import { TransactionalOutbox } from '../outbox/transactional-outbox.ts'

type Options = Pick<StackProps, 'env'> & {
  readonly verify?: boolean
  /** Further props of the outbox, to compare an edited template with. */
  readonly propsIn?: (stack: Stack) => TransactionalOutboxProps
}

/**
 * An outbox with one consumer, as a CloudFormation template for deployments without the CDK. The code comes from S3.
 */
export class TemplateStack extends Stack {
  constructor(scope: Construct, id: string, { verify = true, propsIn, ...stackProps }: Options = {}) {
    super(scope, id, {
      ...stackProps,
      description: 'Transactional outbox with one consumer, made by dynamodb-outbox',
      synthesizer: new DefaultStackSynthesizer({ generateBootstrapVersionRule: false }) as IStackSynthesizer,
    })

    const topic = new Topic(this, 'Alarms') as ITopic
    const outbox = new TransactionalOutbox(this, 'Outbox', {
      alarms: { topic },
      ...(!verify && { verify }),
      ...propsIn?.(this),
    })
    const handler = this.createHandler()
    const consumer = outbox.addConsumer('Consumer', { handler, emitsEvents: true })

    const writer = new ManagedPolicy(this, 'WriterPolicy', {
      description: 'Allows functions to write events to the outbox',
    })
    outbox.grantEnqueue(writer)

    const operator = new ManagedPolicy(this, 'OperatorPolicy', { description: 'Allows the command dynamodb-outbox' })
    outbox.grantOperate(operator)
    consumer.grantOperate(operator)

    const { relay, sweeper, verifier } = outbox
    this.takeCodeFromBucket({ relay, sweeper, ...(verifier && { verifier }), consumer: handler })

    this.output({
      OutboxTable: [outbox.table.tableName, 'Set OUTBOX_TABLE to this name in functions that write events'],
      WriterPolicy: [writer.managedPolicyArn, 'Add this policy to the roles of these functions'],
      OperatorPolicy: [operator.managedPolicyArn, 'Add this policy to the roles of people on call'],
      ConsumerRole: [handler.role?.roleName ?? '', 'Give this role access to the tables that your handlers use'],
      ConsumerQueue: [consumer.queue.queueUrl, 'The queue of the consumer'],
      AlarmTopic: [topic.topicArn, 'Subscribe to this topic to get alarms'],
    })
  }

  private takeCodeFromBucket(functions: Readonly<Record<string, LambdaFunction>>): void {
    const files = Object.keys(functions).map((name) => `${name}.zip`)
    const bucket = new CfnParameter(this, 'CodeBucket', { description: `S3 bucket with ${files.join(', ')}` })
    const folder = new CfnParameter(this, 'CodeFolder', {
      description: 'Folder in this bucket. Upload changed code to a new folder',
    })

    for (const [name, { node }] of Object.entries(functions)) {
      const s3Key = Fn.join('/', [folder.valueAsString, `${name}.zip`])
      const resource = node.defaultChild as CfnFunction
      resource.code = { s3Bucket: bucket.valueAsString, s3Key }
    }
  }

  private createHandler(): LambdaFunction {
    const logGroup = new LogGroup(this, 'ConsumerLogs', {
      retention: RetentionDays.THREE_MONTHS,
      removalPolicy: RemovalPolicy.RETAIN_ON_UPDATE_OR_DELETE,
    })
    const role = new Role(this, 'ConsumerRole', { assumedBy: new ServicePrincipal('lambda.amazonaws.com') })
    logGroup.grantWrite(role)

    return new LambdaFunction(this, 'ConsumerFunction', {
      description: 'Runs your handlers',
      // Placeholder code, which `takeCodeFromBucket` replaces with an S3 location.
      code: Code.fromInline(' '),
      handler: 'index.handler',
      runtime: Runtime.NODEJS_26_X,
      architecture: Architecture.ARM_64,
      memorySize: 512,
      timeout: Duration.seconds(30),
      role,
      logGroup,
    })
  }

  private output(values: Readonly<Record<string, readonly [value: string, description: string]>>): void {
    for (const [key, [value, description]] of Object.entries(values))
      new CfnOutput(this, `${key}Output`, { key, value, description, exportName: `${Aws.STACK_NAME}-${key}` })
  }
}
