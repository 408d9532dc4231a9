import { expect, it } from 'vitest'
import { createFakeSqs } from '../../../src/testing/sqs/fake-sqs.ts'
import { MINUTE } from '../../support/durations.ts'
import { LAST_RELEASE } from '../../support/project/released.ts'
import { context, createWorld, logger, order } from './world.ts'

const PAYLOADS = [{ name: 'Müller & Söhne', lines: [1, null] }, '<order id="7"/>', 0]

it("a route with body: 'data' sends the same messages as in the last release", async () => {
  const { deploy, clock } = await createWorld(LAST_RELEASE)
  const [old, now] = [await deploy(LAST_RELEASE), await deploy('main')]
  const sides = Object.entries({ old, now }).map(([name, { api }]) => {
    const { client, queueUrl, queue } = createFakeSqs({ clock, queueName: `${name}.fifo` })
    return { queue, to: api.createSqsPublisher({ client, queueUrl, name, body: 'data' }) }
  })
  await old.write(...PAYLOADS.map((data) => order('any', { group: 'ann', data, headers: { tenant: 'blue' } })))
  clock.skip(6 * MINUTE)
  await now.api.createSweeper({ ...now.table, routes: sides.map(({ to }) => ({ to })), logger })({}, context)

  const [before, after] = sides.map(({ queue }) =>
    queue
      .receive(10)
      .map(({ body, groupId, deduplicationId, attributes }) => ({ body, groupId, deduplicationId, attributes })),
  )
  expect(before?.map(({ body }) => body)).toEqual([JSON.stringify(PAYLOADS[0]), '<order id="7"/>', '0'])
  expect(after).toEqual(before)
})
