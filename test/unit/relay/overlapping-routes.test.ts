import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { expect, it, vi } from 'vitest'
import { systemClock } from '../../../src/base/clock.ts'
import type { RouteFilter } from '../../../src/deployment/declaration.ts'
import { createSweeper, type Route } from '../../../src/relay/index.ts'
import { createService } from '../../model/routes/services.ts'

function warningsOf(...routes: Route[]): unknown[] {
  const logger = { info: vi.fn(), warn: vi.fn(), error: vi.fn() }
  createSweeper({ client: new DynamoDBClient(), tableName: 'outbox', routes, logger })
  return logger.warn.mock.calls.map(([, fields]) => fields)
}

it.each<[RouteFilter, RouteFilter, boolean]>([
  [{}, {}, true],
  [{ type: 'a' }, {}, true],
  [{ type: 'a' }, { source: 'shop' }, true],
  [{ type: ['a', 'b'] }, { type: ['b', 'c'] }, true],
  [{ type: 'a' }, { type: 'b' }, false],
  [{ type: 'a', source: 'shop' }, { type: 'a', source: 'bank' }, false],
  [{}, { type: [] }, false],
])('the sweeper warns of the routes %j and %j to two names of one FIFO resource: %s', (first, second, warns) => {
  for (const kind of ['queue', 'topic', 'bus-v2'] as const) {
    const { named } = createService(kind, 'orders', systemClock)
    const warnings = warningsOf({ ...first, to: named('one') }, { ...second, to: named('two') })
    expect(warnings).toEqual(warns ? [{ destinations: ['one', 'two'] }] : [])
  }
})

it('the sweeper does not warn of overlapping routes to one name, or to two resources', () => {
  const one = createService('queue', 'orders', systemClock).named('one')
  const two = createService('topic', 'orders', systemClock).named('two')
  expect(warningsOf({ to: one }, { to: [one, two] })).toEqual([])
})
