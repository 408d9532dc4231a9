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

  it.each<[excluded: unknown, dropped: unknown[], accepted: unknown[]]>([
    [5, [5, [5]], [6, 0, '5', [5, 6]]],
    [0, [0], [1, false]],
    [[5, 6], [5, 6], [7]],
    ['a', ['a'], ['b', 5, true, null]],
    [['a', 'b'], ['b'], ['c', 5, null]],
    [{ prefix: 'eu-' }, ['eu-1'], ['us-1', 5, null]],
    [{ prefix: ['eu-', 'us-'] }, ['eu-1', 'us-1'], ['ap-1']],
    [{ suffix: ['-1', '-2'] }, ['eu-1', 'eu-2'], ['eu-3']],
    [{ 'equals-ignore-case': 'A' }, ['a'], ['b', null]],
    [{ 'equals-ignore-case': ['A', 'B'] }, ['a', 'b'], ['c']],
    [{ wildcard: '*/lib/*.js' }, ['a/lib/b.js', '/lib/.js'], ['a/lib/b-js', 'a/lib/b.json', 5]],
    [{ wildcard: ['a\\*', '(b*'] }, ['a*', '(bc'], ['ab', 'bc']],
  ])('`anything-but` %j accepts every other value, but no missing field', (excluded, dropped, accepted) => {
    const pattern = { field: [{ 'anything-but': excluded }] } as FilterPattern
    checkFilter(pattern)

    const values = [...dropped, undefined, {}, ...accepted]
    expect(values.filter((field) => matchesFilter({ field }, [pattern]))).toEqual(accepted)
  })

  it('rejects an unsupported filter operator', () => {
    const pattern = { dynamodb: { NewImage: { due: { N: [{ numeric: ['>', 5] }] } } } }
    expect(() => checkFilter(pattern as unknown as FilterPattern)).toThrow('filter.dynamodb.NewImage.due.N')
  })
})
