import { Command } from 'commander'
import { describe, expect, it } from 'vitest'
import { type DemoKit, demoCommand } from '../../../src/cli/commands/demo.ts'
import { EXIT, type ExitCode, type Io } from '../../../src/cli/io.ts'
import { on } from '../../../src/consumer/handler.ts'
import { redrive } from '../../../src/ops/dead-letters/redrive.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { startLocalAws } from '../../../src/testing/local-aws.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { runCommand } from '../../support/command-line.ts'

describe('install', () => {
  it.each<[string, readonly string[], Record<string, string>, RegExp]>([
    ['AWS', [], {}, /create the tables in AWS\. .*--yes/],
    ['another machine', ['--endpoint', 'http://10.0.0.7:8000'], {}, /another machine\. .*--yes/],
    ['another machine of the environment', [], { AWS_ENDPOINT_URL: 'http://127.0.0.1.example.org' }, /another machine/],
    ['no URL', ['--endpoint', 'here'], {}, /must be a URL/],
  ])('refuses %s unless told to', async (_, more, env, message) => {
    const refused = { code: EXIT.refused, out: '', err: expect.stringMatching(message) }
    expect(await runCommand(['install', ...more], env)).toEqual(refused)
  })
})

describe('demo', () => {
  const kit: DemoKit = { startLocalAws, waitFor, createOutbox, on, redrive }

  async function demo(load: () => Promise<DemoKit>, ...argv: readonly string[]) {
    const out: string[] = []
    const err: string[] = []
    const codes: ExitCode[] = []
    const io: Io = {
      out: (text) => void out.push(text),
      err: (text) => void err.push(text),
      env: {},
      isTerminal: false,
      columns: 80,
      signal: new AbortController().signal,
      finish: (code) => void codes.push(code),
    }
    await new Command('program').addCommand(demoCommand(io, load)).parseAsync(['demo', ...argv], { from: 'user' })
    return { code: codes[0], out: out.join(''), err: err.join('') }
  }

  it('handles each event once and in order under its faults, and redrives its dead letter', {
    timeout: 120_000,
  }, async () => {
    const { code, out, err } = await demo(async () => kit, '--orders', '60')
    expect(out, err).toMatch(/events handled +│ 60/)
    expect(out).toMatch(/orders canceled after 15 minutes +│ 6 /)
    expect(out).toContain('All 60 events were handled exactly once')
    expect(err).toContain('SQS is down')
    expect(code).toBe(EXIT.ok)
  })

  it('refuses a wrong number, and reports a missing engine', async () => {
    const wrong = await demo(async () => kit, '--orders', 'many')
    expect(wrong).toMatchObject({ code: EXIT.refused, err: expect.stringContaining('--orders must be') })
    const missing = () => Promise.reject(Object.assign(new Error('no engine here'), { name: 'UsageError' }))
    expect(await demo(missing)).toMatchObject({ code: EXIT.refused, err: 'error: no engine here\n' })
  })
})
