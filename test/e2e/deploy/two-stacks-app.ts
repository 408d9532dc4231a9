import { App, CfnOutput, NestedStack, RemovalPolicy, Stack } from 'aws-cdk-lib'
import { AccountRootPrincipal, PolicyStatement, Role } from 'aws-cdk-lib/aws-iam'
import { OutboxConsumer, SqsDestination, TransactionalOutbox } from '../../../cdk/index.ts'
import { createFunction } from '../../../examples/shop/create-function.ts'

/**
 * Two teams, each with its consumer in another stack. Blue deploys the consumer first, and has its outbox in a nested
 * stack. Green deploys the outbox first, and its handlers may write events. It also has a verifier.
 */
const removalPolicy = RemovalPolicy.DESTROY
const app = new App()

function createTeam(name: string) {
  const [shop, shipping] = [new Stack(app, `${name}Shop`), new Stack(app, `${name}Shipping`)]
  const handler = createFunction(shipping, 'Ship', {
    file: `${import.meta.dirname}/two-stacks-function.ts`,
    description: 'Ships only what is sent again',
    environment: {},
  })
  const outbox = new TransactionalOutbox(name === 'Blue' ? new NestedStack(shop, 'Events') : shop, 'Outbox', {
    memorySize: 512,
    removalPolicy,
    verify: name === 'Green',
  })
  new CfnOutput(shop, 'OutboxTable', { value: outbox.table.tableName })
  return { shipping, outbox, props: { handler, consumerName: 'shipping', removalPolicy } }
}

const blue = createTeam('Blue')
const { queue } = new OutboxConsumer(blue.shipping, 'Shipping', blue.props)
blue.outbox.addRoute({ to: new SqsDestination(queue, { name: 'shipping' }) })

const green = createTeam('Green')
const operator = new Role(green.shipping, 'OnCall', { assumedBy: new AccountRootPrincipal() })
const consumer = green.outbox.addConsumer('Shipping', { ...green.props, emitsEvents: true })
consumer.grantOperate(operator)
green.outbox.grantOperate(operator)
new CfnOutput(green.shipping, 'Operator', { value: operator.roleArn })
new CfnOutput(Stack.of(green.outbox), 'Verifier', { value: green.outbox.verifier?.functionName ?? '' })

/** It has the SSM and DynamoDB actions that docs/reference/permissions.md lists for the read-only commands, and no others. */
const reader = new Role(green.shipping, 'Reader', { assumedBy: new AccountRootPrincipal() })
const allow = (actions: string, ...resources: string[]) =>
  reader.addToPolicy(new PolicyStatement({ actions: actions.split(' '), resources }))
const parameters = green.shipping.formatArn({ service: 'ssm', resource: 'parameter/dynamodb-outbox' })
const [table, ledger] = [green.outbox.table.tableArn, consumer.ledgerTable.tableArn]
allow('ssm:GetParametersByPath', parameters, `${parameters}/`)
allow('dynamodb:Query dynamodb:GetItem dynamodb:BatchGetItem dynamodb:DescribeTable dynamodb:Scan', table)
allow('dynamodb:Query dynamodb:Scan', `${table}/index/*`)
allow('dynamodb:Query dynamodb:BatchGetItem dynamodb:Scan', ledger)
allow('dynamodb:Query', `${ledger}/index/*`)
new CfnOutput(green.shipping, 'ReaderArn', { value: reader.roleArn })
