import { Table } from 'aws-cdk-lib/aws-dynamodb'
import type { CfnEventSourceMapping } from 'aws-cdk-lib/aws-lambda'
import { expect, it } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { on } from '../../../src/consumer/index.ts'
import { resourceOf, resourcesOf, someFunction, synthesise } from '../../support/cdk.ts'
import { environmentOf } from './kit.ts'

const consumer = { name: 'shop', handlers: [on('order.placed', 'charge', () => {})] }

it('the steps that replace a consumer keep its queue and ledger, and add a successor that does not poll yet', () => {
  const before = synthesise((stack) =>
    new TransactionalOutbox(stack, 'Outbox').addConsumer('shop', { handler: someFunction(stack), consumer }),
  )
  const during = synthesise((stack) => {
    const outbox = new TransactionalOutbox(stack, 'Outbox')
    outbox.addConsumer('shop', { handler: someFunction(stack), consumerName: 'old', type: ['order.placed'] })
    const ledgerTable = Table.fromTableName(stack, 'OldLedger', 'old-ledger')
    const next = outbox.addConsumer('Successor', { handler: someFunction(stack, 'Next'), consumer, ledgerTable })
    const mapping = next.mapping.node.defaultChild as CfnEventSourceMapping
    mapping.enabled = false
  })
  expect(resourcesOf(during, 'AWS::SQS::Queue')).toMatchObject(resourcesOf(before, 'AWS::SQS::Queue'))
  expect(resourcesOf(during, 'AWS::DynamoDB::GlobalTable')).toEqual(resourcesOf(before, 'AWS::DynamoDB::GlobalTable'))
  expect(resourceOf(during, 'AWS::DynamoDB::GlobalTable', 'Ledger')).toMatchObject({ DeletionPolicy: 'Retain' })
  during.resourcePropertiesCountIs('AWS::Lambda::EventSourceMapping', { Enabled: false }, 1)
  expect(environmentOf(during, 'Next')['LEDGER_TABLE']).toBe('old-ledger')
})
