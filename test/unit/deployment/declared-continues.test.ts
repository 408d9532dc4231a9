import { expect, it } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { outlineOf } from '../../../src/deployment/declaration.ts'
import { declareHandlers } from '../../../src/deployment/declared-types.ts'
import { runningVersionOf } from '../../../src/handler/define/manifest.ts'

const holding = on('placed', 'mail', () => {})
const continuing = (type: string) => on(type, 'mail', () => {}, { onDeadLetter: 'continue' })

it.each([
  ['all its handlers say so', [continuing('placed'), continuing('paid')], ['shop/mail']],
  ['only some do', [holding, continuing('paid')], []],
  ['none does', [holding], []],
])("the parameter and the manifest agree on whether a name says 'continue' if %s", (_, handlers, expected) => {
  const consumer = { name: 'shop', handlers }
  expect(declareHandlers(outlineOf(consumer)).continues).toEqual(expected)
  expect(declareHandlers(runningVersionOf(consumer).outline).continues).toEqual(expected)
})

it("'continue' does not change a consumer's version", () => {
  const versions = [holding, continuing('placed')].map(
    (one) => runningVersionOf({ name: 'shop', handlers: [one] }).version,
  )
  expect(versions[0]).toBe(versions[1])
})
