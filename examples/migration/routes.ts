export const orders = {
  filter: { source: 'shop', type: 'order.placed' },
  format: { body: 'data', attributes: { event: 'type' } },
} as const

export const tasks = {
  filter: { source: 'tasks', type: 'task.created' },
  format: {
    body: 'data',
    subject: 'headers.title',
    attributes: { tenant_id: 'data.tenantId', priority: { field: 'headers.priority', dataType: 'Number' } },
  },
} as const

export const users = {
  filter: { source: 'app.users', type: 'User Added' },
  format: { detail: 'data' },
} as const
