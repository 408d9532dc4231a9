import { App, CfnOutput, RemovalPolicy, Stack } from 'aws-cdk-lib'
import { AttributeType, type ITable, TableV2 } from 'aws-cdk-lib/aws-dynamodb'
import type { CfnEventSourceMapping } from 'aws-cdk-lib/aws-lambda'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { createFunction } from '../../../examples/shop/create-function.ts'
import { consumerWith } from './move-handlers.ts'

/** The handler `mail` moves to a second consumer. The context `stage` is `before`, `during` or `after`. */
const stack = new Stack(new App(), 'OutboxMove')
const stage: string = stack.node.tryGetContext('stage')
const removalPolicy = RemovalPolicy.DESTROY
const outbox = new TransactionalOutbox(stack, 'Outbox', {
  memorySize: 512,
  removalPolicy,
  alarms: false,
  dashboard: false,
})
const table = new TableV2(stack, 'Seen', { partitionKey: { name: 'id', type: AttributeType.STRING }, removalPolicy })

function addConsumer(id: string, handlers: string, props: { readonly ledgerTable?: ITable } = {}) {
  const handler = createFunction(stack, `${id}Function`, {
    file: `${import.meta.dirname}/move-function.ts`,
    description: 'Lists the steps of each group in the order of their arrival',
    environment: { TABLE: table.tableName, HANDLERS: handlers },
  })
  table.grantWriteData(handler)
  return outbox.addConsumer(id, { handler, consumer: consumerWith(handlers), ...props })
}

const { ledgerTable } = addConsumer('Shop', stage === 'after' ? 'note' : 'note,mail')
if (stage !== 'before') {
  const mapping = addConsumer('Mail', 'mail', { ledgerTable }).mapping.node.defaultChild as CfnEventSourceMapping
  mapping.enabled = stage === 'after'
}

new CfnOutput(stack, 'OutboxTable', { value: outbox.table.tableName })
new CfnOutput(stack, 'SeenTable', { value: table.tableName })
