import { createOutbox } from 'dynamodb-outbox'

const outbox = createOutbox()

// Before, the write was followed by:
//   new PublishCommand({
//     TopicArn,
//     Message: JSON.stringify(task),
//     Subject: 'New task',
//     MessageAttributes: {
//       tenant_id: { DataType: 'String', StringValue: task.tenantId },
//       priority: { DataType: 'Number', StringValue: String(priority) },
//     },
//   })
export async function handler({ taskId, tenantId, priority }: { taskId: string; tenantId: string; priority: number }) {
  const task = { taskId, tenantId }
  // The subject and the priority are not in the message, so the route takes them from headers.
  const headers = { title: 'New task', priority: String(priority) }
  const Item = { pk: `task/${taskId}`, taskId, tenantId }
  await outbox.transact({
    writes: [{ Put: { TableName: process.env.APP_TABLE, Item, ConditionExpression: 'attribute_not_exists(pk)' } }],
    events: [{ source: 'tasks', type: 'task.created', key: `created/${taskId}`, data: task, headers }],
  })
}
