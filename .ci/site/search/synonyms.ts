/**
 * The manual's words, each with what users of SQS, BullMQ, pg-boss or Powertools call it. A search for a word on the
 * right also finds the one on the left. All are stemmed, so one form of a word is enough.
 */
export const SYNONYMS: Readonly<Record<string, string>> = {
  // The parts
  event: 'job, message, task, record',
  handler: 'processor, listener, callback, job, worker',
  consumer: 'subscriber, receiver',
  worker: 'container, docker, ecs, fargate, kubernetes, k8s, pod, ec2, daemon, without lambda',
  ledger: 'inbox, idempotency table, idempotency record, persistence layer, persistence store',
  console: 'dashboard, ui, gui, web interface, admin panel, bull board',
  payload: 'body, argument',
  acknowledge: 'ack',
  run: 'execute, invoke, process',

  // Writing
  write: 'enqueue, publish, emit, insert, produce, save',
  transaction: 'atomic, atomically',
  idempotent: 'dedupe, dedup, deduplicate, duplicate, twice, only once',
  'idempotent key': 'job id, singleton, unique, deduplication id',
  group: 'partition, per user, per customer, per entity',
  order: 'sequential, serially, sequence, fifo, one at a time, one by one, one after, reorder',
  large: 'big, bigger, larger, huge, oversized, 256, 256kb, extended client',
  limit: 'maximum, max, cap, quota, restrict',
  schema: 'typed, type safe, typesafe, shape',
  'schema evolution': 'format change, payload change, breaking change, new field, old format',
  'follow up': 'chain, next job, second job, another job, next step',
  checkpoint: 'resume, progress, left off',
  header: 'metadata',
  'fan out': 'fanout, broadcast, thousands, chunk',
  batch: 'bulk',
  several: 'multiple, many, two',

  // Time
  delay: 'defer, postpone, start after, future, tomorrow',
  timer: 'delay, schedule, reminder, future, specific time',
  recurring: 'repeat, repeatable, periodic, interval, every hour, every day',
  cron: 'crontab, hourly, daily, nightly, midnight, monthly, weekday, every night, every day, weekly, repeatable',
  cancel: 'abort, revoke, unschedule, remove',
  reschedule: 'change delay, promote, upsert, postpone',
  debounce: 'coalesce, collapse, latest job, last job',
  timeout: 'time out, time limit, hang, too long, abort',
  'long running': 'takes longer, takes hours, heartbeat, extend visibility, extend lock, slow',
  retention:
    'expire, clean, cleanup, prune, grow, archive, kept, remove on complete, completed job, finished job, old job',

  // Failures
  duplicate: 'twice, double, more than once, multiple times, several times, two times, redeliver, dedupe',
  attempt: 'retry, try, retry count, retry limit, number of retries, max retries, receive count',
  backoff: 'retry delay, retry interval',
  'partial batch': 'whole batch, entire batch, batch processor, ReportBatchItemFailures',
  error: 'exception',
  fail: 'failure, throw',
  permanent:
    'unrecoverable, fatal, non retryable, not retry, no retry, skip retry, stop retrying, without retrying, give up',
  retryLater: 'snooze, requeue, nack, postpone, move to delayed, retry after, put back, 429',
  'dead letter': 'dlq, deadletter, failed job, failed message, failed event, exhausted',
  redrive:
    'reprocess, resubmit, requeue, resend, retry failed, manually retry, move back, source queue, original queue, main queue',
  hold: 'strict order, block group, stop group',
  replay: 'reprocess, rerun, run again, rebuild, backfill, historical',
  discard: 'drop, remove, delete, clear, obliterate, purge, drain',
  crash: 'die, dies, kill, oom, out of memory, stalled',
  stuck: 'stalled, hang, frozen, in progress, inprogress',
  lease: 'lock, in progress, inprogress',
  lost: 'lose, loss, missing, disappear, vanish',
  outage: 'down, downtime, unavailable, offline, unreachable',
  'not called':
    'not triggered, never triggered, not invoked, never invoked, not picked, never picked, not processed, never processed, not running, never runs, not receiving, never receives, never arrives',
  compensate: 'undo, final failure, last attempt',

  // Flow control
  'rate limit': 'throttle, limiter, per second, per minute, rps',
  concurrency:
    'parallel, simultaneous, at once, at a time, same time, team size, overload, overwhelm, backpressure, too fast',
  priority: 'prioritize, prioritise, urgent',
  workflow: 'flow, dag, orchestrate, child, depends on, chain',
  result: 'return value, reply, until finished',
  pause: 'suspend, halt, temporarily, maintenance',
  shutdown: 'sigterm, sigint, shut down, close, terminate',
  tenant: 'customer, fair, starve',
  external: 'third party, stripe, http',

  // Operations
  backlog: 'pile up, lag, falling behind, backed up',
  'queue depth': 'queue size, queue length, job count, how many',
  inspect: 'look up, lookup, peek, view, see',
  status: 'state, health, healthcheck',
  alarm: 'alert, notify, pagerduty, slack',
  metric: 'prometheus, grafana, datadog, statistics, stats',
  log: 'logger, winston, pino',
  trace: 'otel, xray, span, apm',
  permission: 'access denied, not authorized, unauthorized, privilege, policy',
  'personal data': 'pii, privacy, forgotten, user data',
  cost: 'price, bill, expensive, cheap, pay',
  performance: 'throughput, latency, benchmark, speed, scale',
  local: 'laptop, offline, localhost, my machine',
  emulator: 'localstack, elasticmq',
  test: 'jest, mocha, stub, mock',
  'roll back': 'rollback, revert, downgrade',
  migrate: 'switch, adopt',
  uninstall: 'tear down, teardown',
  maturity: 'production ready, stable',
  postgresql: 'postgres, sql, rds, aurora, prisma',
  language: 'python, java, golang, rust, dotnet',
}
