import { describe, expect, it } from 'vitest'
import { parseLedgerRow } from '../../../../src/ledger/format/ledger-row.ts'

const row = {
  pk: 'e1',
  sk: 'shop/reserve',
  status: 'running',
  token: 't1',
  lease: 5,
  attempts: 2,
  runs: 3,
  changed: 6,
  due: 7,
  round: 1,
  expires: 9,
  failure: 'no stock',
}

describe('parseLedgerRow', () => {
  it.each(['running', 'alone', 'failed', 'dead', 'done'])('parses a row with the status "%s"', (status) => {
    const { pk: id, sk: name, ...rest } = row
    expect(parseLedgerRow({ ...row, status })).toEqual({ ...rest, id, name, status })
  })

  it('omits `failure` if it is missing or not a string', () => {
    const { failure, ...young } = row
    expect(parseLedgerRow(young)).not.toHaveProperty('failure')
    expect(parseLedgerRow({ ...row, failure: 7 })).not.toHaveProperty('failure')
  })

  it.each([
    ['without an id', { pk: undefined }],
    ['with an empty id', { pk: '' }],
    ['without a handler', { sk: undefined }],
    ['with an empty handler', { sk: '' }],
    ['without a fencing token', { token: undefined }],
    ['whose fencing token is a number', { token: 1 }],
    ['with an empty fencing token', { token: '' }],
    ['with an unknown status', { status: 'paused' }],
    ['without a lease', { lease: undefined }],
    ['whose `attempts` is a string', { attempts: '2' }],
    ['whose `due` is a string', { due: '7' }],
    ['whose `round` is NaN', { round: Number.NaN }],
    ['without a TTL', { expires: undefined }],
    ['whose TTL is Infinity', { expires: Number.POSITIVE_INFINITY }],
  ])('returns undefined for a row %s', (_, fields) => {
    expect(parseLedgerRow({ ...row, ...fields })).toBeUndefined()
  })
})

it.each(['attempts', 'lease', 'round'])('a row of an older release is invalid if `%s` is a map', (name) => {
  const row = { pk: 'id', sk: 'a/b', token: 't', status: 'done', life: 1, attempts: 0, lease: 0, due: 0, expires: 1 }
  expect(parseLedgerRow(row)).toMatchObject({ round: 1 })
  expect(parseLedgerRow({ ...row, [name]: { toString: 0 } })).toBeUndefined()
})
