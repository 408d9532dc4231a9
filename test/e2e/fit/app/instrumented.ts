import assert from 'node:assert/strict'
import { createRequire, register } from 'node:module'
import { dirname, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { SpanKind } from '@opentelemetry/api'
import { AwsLambdaInstrumentation } from '@opentelemetry/instrumentation-aws-lambda'
import { runOneBatch } from './one-batch.ts'
import { startTracing } from './start-tracing.ts'

/* Runs the bundle that the argument names under OpenTelemetry's Lambda instrumentation, which must trace it. */

const bundle = resolve(process.argv[2])
Object.assign(process.env, { LAMBDA_TASK_ROOT: dirname(bundle), _HANDLER: 'index.handler' })

const { exporter, provider } = startTracing()

await runOneBatch(async () => {
  new AwsLambdaInstrumentation().setTracerProvider(provider)
  if (!bundle.endsWith('.mjs')) return createRequire(import.meta.url)(bundle).handler

  register('@opentelemetry/instrumentation/hook.mjs', import.meta.resolve('@opentelemetry/instrumentation-aws-lambda'))
  return (await import(pathToFileURL(bundle).href)).handler
})

assert.equal(exporter.getFinishedSpans().filter(({ kind }) => kind === SpanKind.SERVER).length, 1)
