// Preloaded into each function. When the runtime client posts a response, this prints the timers and HTTP requests that are still pending.
const { subscribe } = require('node:diagnostics_channel')
const { writeSync } = require('node:fs')

const requests = new Set()
subscribe('http.client.request.created', ({ request }) => {
  requests.add(request)
  request.once('close', () => requests.delete(request))
})

const addon = require(process.env.RUNTIME_ADDON)
const { done } = addon
addon.done = (...response) => {
  const timers = process.getActiveResourcesInfo().filter((kind) => kind === 'Timeout')
  const pending = [...requests].filter((request) => !request.destroyed && !request.res?.complete)
  writeSync(1, `LEFTOVERS timers=${timers.length} requests=${pending.length}\n`)
  return done(...response)
}
