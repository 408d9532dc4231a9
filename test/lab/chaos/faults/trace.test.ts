import { randomUUID } from 'node:crypto'
import { expect, it } from 'vitest'
import type { AwsRequest } from './proxy.ts'
import { createTrace } from './trace.ts'

it("the chaos test's trace of an event includes a batch of 25 ledger writes that ends with that event", () => {
  const ids = Array.from({ length: 25 }, () => randomUUID())
  const Statements = ids.map((id) => ({
    Parameters: [randomUUID(), id, 'plain/ring', randomUUID()].map((S) => ({ S })),
  }))
  const body = Buffer.from(JSON.stringify({ Statements }))
  const request = { process: 'consumer#1', n: 7, label: 'BatchExecuteStatement claim', body } as AwsRequest
  const trace = createTrace(0)
  trace.note({ request, answer: undefined, marks: ['late'], from: 0, to: 500 })
  expect(trace.linesWith(ids.slice(-1))).toEqual([expect.stringContaining('BatchExecuteStatement claim [late]')])
})
