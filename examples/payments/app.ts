import { App, CfnOutput, Duration, Stack } from 'aws-cdk-lib'
import { HttpApi, HttpMethod } from 'aws-cdk-lib/aws-apigatewayv2'
import { HttpUserPoolAuthorizer } from 'aws-cdk-lib/aws-apigatewayv2-authorizers'
import { HttpLambdaIntegration } from 'aws-cdk-lib/aws-apigatewayv2-integrations'
import { type Metric, TreatMissingData } from 'aws-cdk-lib/aws-cloudwatch'
import { SnsAction } from 'aws-cdk-lib/aws-cloudwatch-actions'
import { UserPool } from 'aws-cdk-lib/aws-cognito'
import { type Attribute, AttributeType, ProjectionType, TableV2 } from 'aws-cdk-lib/aws-dynamodb'
import { PolicyStatement } from 'aws-cdk-lib/aws-iam'
import { Runtime } from 'aws-cdk-lib/aws-lambda'
import { NodejsFunction, type NodejsFunctionProps } from 'aws-cdk-lib/aws-lambda-nodejs'
import { LogGroup, RetentionDays } from 'aws-cdk-lib/aws-logs'
import { ContextAttribute, Schedule, ScheduleExpression, ScheduleTargetInput } from 'aws-cdk-lib/aws-scheduler'
import { LambdaInvoke } from 'aws-cdk-lib/aws-scheduler-targets'
import { Topic } from 'aws-cdk-lib/aws-sns'
import { StringParameter } from 'aws-cdk-lib/aws-ssm'
import { TransactionalOutbox } from 'dynamodb-outbox/cdk'
import { SettlementDue } from './events.ts'
import { mail } from './mail.ts'
import { payments } from './payments.ts'

const { MAIL_FROM, AWS_ENDPOINT_URL, FAKE_PORT = '4026' } = process.env
if (!MAIL_FROM) throw new Error('Set MAIL_FROM to the address that sends the receipts. See README.md.')

const stack = new Stack(new App(), 'PaymentsExample')
const SECRETS_PATH = `/${stack.stackName}`
const topic = new Topic(stack, 'Alarms')

const key = (name: string): Attribute => ({ name, type: AttributeType.STRING })
const orders = new TableV2(stack, 'Orders', {
  partitionKey: key('orderId'),
  globalSecondaryIndexes: [
    { indexName: 'unsettled', partitionKey: key('unsettled'), projectionType: ProjectionType.KEYS_ONLY },
  ],
  pointInTimeRecoverySpecification: { pointInTimeRecoveryEnabled: true },
})
const replies = new TableV2(stack, 'Replies', { partitionKey: key('id'), timeToLiveAttribute: 'ttl' })
const directory = new TableV2(stack, 'Directory', { partitionKey: key('id') })

const settings = {
  runtime: Runtime.NODEJS_26_X,
  memorySize: 512,
  timeout: Duration.seconds(25),
  environment: {
    ORDERS_TABLE: orders.tableName,
    REPLIES_TABLE: replies.tableName,
    DIRECTORY_TABLE: directory.tableName,
    SECRETS_PATH,
    MAIL_FROM,
    // On an emulator of AWS, the functions call the fake providers.
    ...(AWS_ENDPOINT_URL && { FAKE_PORT }),
  },
}
const api = createFunction('Api', { entry: 'api.ts' })
const webhook = createFunction('Webhook', { entry: 'stripe-webhook.ts' })
const startJob = createFunction('StartJob', { entry: 'start-job.ts' })
const pay = createFunction('Payments', { entry: 'payments.ts', timeout: Duration.seconds(90) })
const send = createFunction('Mail', { entry: 'mail.ts' })
for (const table of [orders, replies]) table.grant(api, 'dynamodb:GetItem', 'dynamodb:PutItem')
orders.grant(pay, 'dynamodb:GetItem', 'dynamodb:PutItem')
pay.addToRolePolicy(
  new PolicyStatement({ actions: ['dynamodb:Scan'], resources: [`${orders.tableArn}/index/unsettled`] }),
)
for (const reader of [api, pay]) directory.grant(reader, 'dynamodb:GetItem')
grantSecret('stripe-key', pay)
grantSecret('stripe-webhook-secret', webhook)
grantSecret('resend-key', send)

const outbox = new TransactionalOutbox(stack, 'Outbox', { memorySize: 512, alarms: { topic } })
for (const producer of [api, webhook, startJob]) outbox.addProducer(producer)
outbox.addConsumer('Payments', { handler: pay, consumer: payments })
outbox.addConsumer('Mail', { handler: send, consumer: mail })

// Every route of the shop needs a token from this user pool.
const users = new UserPool(stack, 'Users')
const client = users.addClient('Shop', { authFlows: { userSrp: true, adminUserPassword: true }, disableOAuth: true })
const shop = new HttpApi(stack, 'Shop', {
  defaultAuthorizer: new HttpUserPoolAuthorizer('Users', users, { userPoolClients: [client] }),
})
const integration = new HttpLambdaIntegration('Api', api)
shop.addRoutes({ path: '/orders/{orderId}', methods: [HttpMethod.GET], integration })
for (const path of ['/orders', '/orders/{orderId}/pay', '/orders/{orderId}/cancel'])
  shop.addRoutes({ path, methods: [HttpMethod.POST], integration })
new CfnOutput(stack, 'ApiUrl', { value: shop.apiEndpoint })

// The webhook is authenticated by its signature. With a wrong secret, nothing reaches the outbox, so it needs its own alarms.
const hooks = new HttpApi(stack, 'Hooks')
hooks.addRoutes({
  path: '/stripe',
  methods: [HttpMethod.POST],
  integration: new HttpLambdaIntegration('Hook', webhook),
})
addAlarm('WebhookRejected', hooks.metricClientError())
addAlarm('WebhookFailed', hooks.metricServerError())
new CfnOutput(stack, 'WebhookUrl', { value: `${hooks.apiEndpoint}/stripe` })

// The daily job starts at 05:00 UTC.
const input = ScheduleTargetInput.fromObject({ type: SettlementDue.type, time: ContextAttribute.scheduledTime })
new Schedule(stack, 'Settlement', {
  schedule: ScheduleExpression.cron({ minute: '0', hour: '5' }),
  target: new LambdaInvoke(startJob, { input }),
})
addAlarm('JobLost', startJob.metric('AsyncEventsDropped', { statistic: 'Sum' }))

/** Its logs expire, because the message of an uncaught error can contain personal data. */
function createFunction(id: string, props: NodejsFunctionProps): NodejsFunction {
  const logGroup = new LogGroup(stack, `${id}Logs`, { retention: RetentionDays.ONE_MONTH })
  return new NodejsFunction(stack, id, { ...settings, ...props, logGroup })
}

/** You create the parameter yourself, so that its value is in no template. */
function grantSecret(name: string, reader: NodejsFunction): void {
  const parameterName = `${SECRETS_PATH}/${name}`
  const { parameterArn } = StringParameter.fromSecureStringParameterAttributes(stack, name, { parameterName })
  reader.addToRolePolicy(new PolicyStatement({ actions: ['ssm:GetParameter'], resources: [parameterArn] }))
}

function addAlarm(id: string, metric: Metric): void {
  const options = { threshold: 1, evaluationPeriods: 1, treatMissingData: TreatMissingData.NOT_BREACHING }
  metric.createAlarm(stack, id, options).addAlarmAction(new SnsAction(topic))
}
