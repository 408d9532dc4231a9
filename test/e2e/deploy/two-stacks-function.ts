import { createConsumer, on, permanentError } from '../../../src/consumer/index.ts'

const ship = on('order.placed', 'ship', (_, { redriven }) => {
  if (!redriven) throw permanentError('no truck')
})
export const handler = createConsumer({ name: 'shipping', handlers: [ship] })
