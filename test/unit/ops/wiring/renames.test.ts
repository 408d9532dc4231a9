import { expect, it } from 'vitest'
import type { Manifest } from '../../../../src/ledger/manifests/dynamo-manifests.ts'
import { rivalPairs } from '../../../../src/ops/wiring/renames.ts'

const version = (name: string, handlers: readonly string[]): Manifest => ({
  name,
  handlers: handlers.map((handler) => ({ name: handler, types: ['placed'] })),
  ignore: [],
  version: name,
  keepSeconds: 60,
  firstSeen: 0,
  lastSeen: 0,
})

it.each([
  ['only with itself', ['pay', 'mail'], ['pay pay', 'mail mail']],
  ['with the one that is left, if it was renamed too', ['pay', 'send'], ['pay pay', 'send mail']],
  ['with none, if it is new', ['pay', 'mail', 'index'], ['pay pay', 'mail mail']],
])("after a consumer's rename, a handler is paired %s", (_, handlers, pairs) => {
  const manifests = [version('store', handlers), version('shop', ['pay', 'mail'])]
  const names = handlers.map((name) => `store/${name}`)
  const renames = rivalPairs({ manifests }, 'placed', names, ['shop/pay', 'shop/mail'])
  expect(renames.map(({ name, other }) => `${name.slice(6)} ${other.slice(5)}`)).toEqual(pairs)
})
