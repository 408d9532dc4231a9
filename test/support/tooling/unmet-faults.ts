/** Fails a test that has added a fault which no request has met. Such a test proves nothing about that fault. */
import { beforeEach } from 'vitest'
import { unmetFaults } from '../faults/unmet.ts'

beforeEach(({ onTestFinished }) => {
  onTestFinished(({ task }) => {
    const [first] = unmetFaults
    unmetFaults.clear()
    if (first !== undefined && task.result?.state === 'pass') throw first
  })
})
