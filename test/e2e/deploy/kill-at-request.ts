import diagnostics from 'node:diagnostics_channel'
import type { ClientRequest } from 'node:http'

/**
 * Loaded with `node --import`, this kills the process at the request that `KILL_AT_REQUEST` names: `before 7` means that
 * the seventh request is not sent, `after 7` that it is answered but the program does not see the answer. Only requests
 * whose operation matches `KILL_COUNTS` are counted.
 */
const [moment, number] = (process.env['KILL_AT_REQUEST'] ?? '').split(' ')
const counted = new RegExp(process.env['KILL_COUNTS'] ?? '')
const die = (): void => void process.kill(process.pid, 'SIGKILL')
const requests = new Set<unknown>()
let fatal: unknown

diagnostics.subscribe('http.client.request.created', (message) => {
  const { request } = message as { readonly request: ClientRequest }
  if (!counted.test(String(request.getHeader('x-amz-target')))) return
  requests.add(request)
  if (requests.size !== Number(number) || fatal !== undefined) return
  fatal = request
  if (moment === 'before') die()
})

diagnostics.subscribe('http.client.response.finish', (message) => {
  const { request } = message as { readonly request: unknown }
  if (request === fatal) die()
})
