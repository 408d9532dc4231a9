import { randomUUID } from 'node:crypto'
import { expect, it } from 'vitest'
import type { AwsRequest } from './proxy.ts'
import { createTrace } from './trace.ts'

it("the chaos test's trace of an event includes the PartiQL writes to its ledger row", () => {
  const id = randomUUID()
  const body = Buffer.from(JSON.stringify({ Statements: [{ Parameters: [{ S: id }, { S: 'plain/ring' }] }] }))
  const request = { process: 'consumer#1', n: 7, label: 'BatchExecuteStatement claim', body } as AwsRequest
  const trace = createTrace(0)
  trace.note({ request, answer: undefined, marks: ['late'], from: 0, to: 500 })
  expect(trace.linesWith([id])).toEqual([
    `0.00s–0.50s consumer#1 7 BatchExecuteStatement claim [late] ${id} → no answer`,
  ])
})
