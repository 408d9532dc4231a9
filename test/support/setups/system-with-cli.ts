import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { onTestFinished, vi } from 'vitest'
import { SYSTEMS_PATH } from '../../../src/deployment/deployed-names.ts'
import { connectCommand, runCommand, type Typed, withWords } from '../command-line.ts'
import { type Service, startSystem } from './system.ts'

/** Lets the command find these parameters in SSM, by their paths, until the end of the test. */
export async function serveParameters(parameters: Readonly<Record<string, object>>): Promise<void> {
  const Parameters = Object.entries(parameters).map(([path, value]) => ({
    Name: SYSTEMS_PATH + path,
    Value: JSON.stringify(value),
  }))
  const server = createServer((request, response) => {
    request.resume().once('end', () => {
      response.writeHead(200, { 'content-type': 'application/x-amz-json-1.1' })
      response.end(JSON.stringify({ Parameters }))
    })
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  vi.stubEnv('AWS_ENDPOINT_URL_SSM', `http://127.0.0.1:${(server.address() as AddressInfo).port}`)
  onTestFinished(() => {
    server.close()
    server.closeAllConnections()
  })
}

/** An outbox with real consumers. The command reaches it until the end of the test: `where` has the flags. */
export async function startSystemWithCli(dynamo: DynamoDBClient, services: Record<string, Service>) {
  const world = await startSystem(dynamo, services)
  const where = await connectCommand(world.system)
  onTestFinished(async () => {
    vi.unstubAllEnvs()
    await world.stop()
  })
  /** Runs a command with these flags. `line` is split at its spaces, and `more` is not. */
  const type = async (line: string, ...more: readonly string[]): Promise<Typed> =>
    withWords(await runCommand([...line.split(' '), ...more, ...where]))
  return { ...world, where, type }
}
