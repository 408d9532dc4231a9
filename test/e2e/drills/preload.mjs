import { writeSync } from 'node:fs'
import { ClientRequest } from 'node:http'
import { peakKilobytes } from '../../support/peak-memory.ts'

// The command and its responses live in the time of the drill. The command says how much memory it needed.
const { now } = Date
Date.now = () => now() + Number(process.env.DRILL_SKIPPED_MS)
process.on('exit', () => writeSync(2, `peak ${peakKilobytes()} KB\n`))

// It also prints each kind of request once, with only the members that decide about permissions.
const KEPT =
  'TableName IndexName QueueUrl QueueName RequestItems Statements Statement TransactItems Put Update Delete Get ConditionCheck'.split(
    ' ',
  )
const printed = new Set()
const { end } = ClientRequest.prototype
ClientRequest.prototype.end = function (body, ...more) {
  const [, service] = /(\w+)\/aws4_request/.exec(this.getHeader('authorization'))
  const operation = (this.getHeader('x-amz-target') ?? this.path).split(/[./]/).at(-1)
  const input = this.getHeader('content-type').includes('json') ? JSON.parse(body) : {}
  const kept = JSON.stringify(input, [...KEPT, ...Object.keys(input.RequestItems ?? {})])
  const line = `request ${service === 'monitoring' ? 'cloudwatch' : service}:${operation} ${kept}\n`
  if (!printed.has(line)) process.stderr.write(line)
  printed.add(line)
  this.prependOnceListener('response', ({ headers }) => {
    headers.date = new Date(Date.now()).toUTCString()
  })
  return end.call(this, body, ...more)
}
