import { describe, expect, it } from 'vitest'
import { parseLedgerRow } from '../../../src/ledger/ledger-row.ts'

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
  it.each(['running', 'alone', 'failed', 'dead', 'done'])('parses a row with the status %s', (status) => {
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
    ['without a token', { token: undefined }],
    ['with a token that is a number', { token: 1 }],
    ['with an empty token', { token: '' }],
    ['of a status that nobody knows', { status: 'paused' }],
    ['without a lease', { lease: undefined }],
    ['with attempts that are text', { attempts: '2' }],
    ['with a due that is text', { due: '7' }],
    ['with a round that is no number', { round: Number.NaN }],
    ['without an expiry', { expires: undefined }],
    ['that never expires', { expires: Number.POSITIVE_INFINITY }],
  ])('returns undefined for a row %s', (_, fields) => {
    expect(parseLedgerRow({ ...row, ...fields })).toBeUndefined()
  })
})
