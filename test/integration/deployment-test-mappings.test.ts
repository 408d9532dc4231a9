import { syncBuiltinESMExports } from 'node:module'
import timers from 'node:timers/promises'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { whileDisabled } from '../e2e/deploy/mappings.ts'
import { lambda } from '../e2e/deploy/sample.ts'
import { AWS_PACE, pace } from '../e2e/deploy/shell.ts'

const CHANGE_MS = 10_000
const AT_START = { now: 0, isEnabled: true, settlesAt: 0, losesResponse: false }
const mapping = { ...AT_START }

/** Like Lambda, it takes time for a change, and rejects another one meanwhile. */
async function send({ input: { Enabled } }: { input: { Enabled?: boolean } }): Promise<object> {
  const isChanging = mapping.now < mapping.settlesAt
  if (Enabled === undefined) return { State: isChanging ? 'Updating' : mapping.isEnabled ? 'Enabled' : 'Disabled' }
  if (isChanging) throw new Error('ResourceInUseException')
  Object.assign(mapping, { isEnabled: Enabled, settlesAt: mapping.now + CHANGE_MS })
  if (!Enabled && mapping.losesResponse) throw new Error('socket hang up')
  return {}
}

const usualPace = { ...pace }
beforeEach(() => {
  Object.assign(pace, AWS_PACE)
  Object.assign(mapping, AT_START)
  vi.spyOn(lambda, 'send').mockImplementation(send as never)
  vi.spyOn(timers, 'setTimeout').mockImplementation(async (ms = 0) => {
    mapping.now += ms
  })
  syncBuiltinESMExports()
})
afterEach(() => {
  Object.assign(pace, usualPace)
  vi.restoreAllMocks()
  syncBuiltinESMExports()
})

it('on AWS, the deployment test waits two minutes after a mapping says Disabled', async () => {
  let disabledMs = 0
  await whileDisabled('id', async () => {
    if (!mapping.isEnabled) disabledMs = mapping.now - mapping.settlesAt
  })
  expect(disabledMs).toBeGreaterThanOrEqual(120_000)
  expect(mapping.isEnabled).toBe(true)
})

it.each([
  ['its step fails', false, 'no mail'],
  ['the response to disabling it is lost', true, 'socket hang up'],
])('the deployment test enables a mapping again if %s', async (_, losesResponse, message) => {
  mapping.losesResponse = losesResponse
  await expect(whileDisabled('id', () => Promise.reject(new Error('no mail')))).rejects.toThrow(message)
  expect(await send({ input: {} })).toEqual({ State: 'Enabled' })
})
