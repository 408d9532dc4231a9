import { describe, expect, it } from 'vitest'
import { compileRoutes, namesByFifoResource } from '../../../src/destination/destinations.ts'
import { createFakeQueue } from '../../support/services/fake-queue.ts'

const queue = (name: string) => createFakeQueue(name, { now: () => 0 })

describe('event routing', () => {
  it('selects each destination once, even if several routes match', () => {
    const [one, two, three] = [queue('one'), queue('two'), queue('three')]
    const { publishers, destinationsOf } = compileRoutes([
      { source: 'shop', to: one },
      { source: ['shop', 'bank'], type: ['a', 'b'], to: [one, two] },
      { type: 'c', to: three },
    ])
    expect(publishers).toEqual([one, two, three])
    expect(destinationsOf({ source: 'shop', type: 'a' })).toEqual(['one', 'two'])
    expect(destinationsOf({ source: 'shop', type: 'c' })).toEqual(['one', 'three'])
    expect(destinationsOf({ source: 'bank', type: 'b' })).toEqual(['one', 'two'])
    expect(destinationsOf({ source: 'bank', type: 'z' })).toBeUndefined()
    expect(destinationsOf({ source: 'Shop', type: 'a' })).toBeUndefined()
  })

  it('skips a route that filters by source or type if the event has no such field', () => {
    expect(compileRoutes([{ to: queue('q') }]).destinationsOf({})).toEqual(['q'])
    expect(compileRoutes([{ source: 's', to: queue('q') }]).destinationsOf({ type: 't' })).toBeUndefined()
    expect(compileRoutes([{ type: 't', to: queue('q') }]).destinationsOf({ source: 's' })).toBeUndefined()
  })
})

it('lets the URLs of one FIFO queue share an order, and no others', () => {
  const urls = {
    plain: 'https://sqs.eu-west-1.amazonaws.com/111111111111/orders.fifo',
    otherRegion: 'https://sqs.us-east-2.amazonaws.com/111111111111/orders.fifo',
    vpcEndpoint: 'https://vpce-1.sqs.eu-west-1.vpce.amazonaws.com/111111111111/orders.fifo',
    proxy: 'https://sqs.invalid/111111111111/orders.fifo',
    standard: 'https://sqs.eu-west-1.amazonaws.com/111111111111/orders',
    standardAgain: 'https://sqs.eu-west-1.amazonaws.com/111111111111/orders',
  }
  const publishers = Object.entries(urls).map(([name, queueUrl]) => ({ ...queue(name), queueUrl }))
  expect(namesByFifoResource(publishers, 'eu-west-1')).toEqual([
    ['plain', 'vpcEndpoint', 'proxy'],
    ['otherRegion'],
    ['standard'],
    ['standardAgain'],
  ])
})
