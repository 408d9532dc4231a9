import { describe, expect, it } from 'vitest'
import { checkFilter, type FilterPattern, matchesFilter } from '../../../../src/testing/lambda/event-filter.ts'
import { streamRecord } from '../../../../src/testing/lambda-events.ts'

const record = streamRecord({
  newImage: { pk: { S: 'K#shop/order' }, sk: { S: '-' }, shard: { S: 'p#07' }, region: { S: 'eu-central-1' } },
})

describe('the emulated Lambda event filter', () => {
  it.each<FilterPattern>([
    {},
    { eventName: ['INSERT'] },
    { eventName: ['MODIFY', 'INSERT'] },
    { dynamodb: { NewImage: { shard: { S: [{ prefix: 'p#' }] }, region: { S: ['eu-central-1'] } } } },
    { dynamodb: { Keys: { sk: { S: [{ suffix: '-' }] } } } },
    { dynamodb: { NewImage: { expires: { N: [{ exists: false }] } } } },
    { dynamodb: { NewImage: { shard: { S: [{ exists: true }] } } } },
    { awsRegion: [{ 'anything-but': ['eu-west-1', 'eu-west-2'] }] },
    { awsRegion: [{ 'anything-but': { prefix: 'eu-' } }] },
    { eventName: [{ 'equals-ignore-case': 'insert' }] },
  ])('accepts a stream record that matches the pattern %j', (pattern) => {
    expect(matchesFilter(record, [pattern])).toBe(true)
  })

  it.each<FilterPattern>([
    { eventName: ['REMOVE'] },
    { eventName: ['INSERT'], awsRegion: ['eu-west-1'] },
    { dynamodb: { NewImage: { shard: { S: [{ prefix: 'd#' }] } } } },
    { dynamodb: { OldImage: { shard: { S: [{ prefix: 'p#' }] } } } },
    { dynamodb: { NewImage: { shard: { S: [{ exists: false }] } } } },
    { awsRegion: [{ 'anything-but': { suffix: '-1' } }] },
  ])('drops a stream record that does not match the pattern %j', (pattern) => {
    expect(matchesFilter(record, [pattern])).toBe(false)
  })

  it('accepts a record if one of several patterns matches, or if there is no pattern', () => {
    expect(matchesFilter(record, [{ eventName: ['REMOVE'] }, { eventName: ['INSERT'] }])).toBe(true)
    expect(matchesFilter(record, [])).toBe(true)
  })

  it('rejects an unsupported filter operator', () => {
    const pattern = { dynamodb: { NewImage: { due: { N: [{ numeric: ['>', 5] }] } } } }
    expect(() => checkFilter(pattern as unknown as FilterPattern)).toThrow('filter.dynamodb.NewImage.due.N')
  })
})
