import { expect, it } from 'vitest'
import { createOutbox } from '../../../src/index.ts'
import { listenToOutput } from '../../support/output.ts'
import { openPage } from './open-page.ts'

it('a consumer on middy logs with the request id, and counts what it has handled', async () => {
  const { aws, open } = await openPage('docs/guides/middy.md')
  await aws.deliverTo((await open('ship-order.ts')).handler)
  const lines = listenToOutput()
  await createOutbox().transact({ events: [{ source: 'shop', type: 'order.placed', data: {} }] })
  await aws.idle()
  expect(lines()).toMatchObject([
    { message: 'shipped', carrier: 'post', function_request_id: expect.any(String) },
    { service: 'shipping', Table: aws.ledgerTable, Handled: 1 },
  ])
})
