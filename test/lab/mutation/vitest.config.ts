import { defineConfig } from 'vitest/config'
import { BaseSequencer, type TestSpecification } from 'vitest/node'

/**
 * For each folder of `src`, the tests that run for a changed file in it. Each text is the start of a path in `test`,
 * `test/unit` or `test/integration`.
 *
 * A run ends at the first test that fails, so fast tests come first. Tests with large volumes or whole processes are
 * left out, because they take too long for each change.
 */
const JUDGES: Readonly<Record<string, readonly string[]>> = {
  event: ['event/', 'transaction/', 'outbox/', 'misuse', 'hostile/data', 'model/producer/event-survives'],
  table: ['table/', 'relay/', 'contract/row-', 'outbox/', 'hostile/rows', 'hostile/records', 'dispatch/'],
  message: ['message/', 'consumer/', 'hostile/records'],
  transaction: ['transaction/', 'outbox/', 'misuse', 'contract/row-', 'hostile/data'],
  destination: ['destination/', 'relay/', 'contract/publisher', 'hostile/publishers', 'model/pipeline/sender'],
  outbox: ['outbox/', 'misuse', 'contract/row-', 'table/dynamo-create-', 'hostile/data', 'hostile/options'],
  dispatch: ['dispatch/', 'relay/', 'worker/', 'contract/row-', 'hostile/rows', 'model/relay/deep-tail'],
  relay: [
    'relay/',
    'dispatch/',
    'misuse',
    'contract/publisher',
    'contract/row-',
    'hostile/publishers',
    'hostile/records',
    'hostile/rows',
    'model/relay/plan-',
    'model/pipeline/sender',
    'model/relay/deep-tail',
  ],
  ledger: [
    'ledger/',
    'misuse',
    'contract/ledger',
    'model/consumer/coalesce',
    'hostile/answers',
    'handler/',
    'consumer/',
    'ops/',
  ],
  handler: ['handler/', 'consumer/', 'worker/', 'misuse', 'hostile/handlers', 'ops/forget/', 'model/handler/scenarios'],
  consumer: [
    'consumer/',
    'handler/',
    'misuse',
    'contract/consumer-',
    'hostile/messages',
    'hostile/handlers',
    'model/dead-letters/dead-letter-copy',
    'ops/forget/races',
  ],
  worker: ['worker/', 'model/handler/scenarios', 'model/worker/'],
  ops: ['ops/', 'worker/', 'consumer/hold-survives', 'model/replay/replay.', 'model/relay/plan-', 'hostile/tools'],
}

class Judges extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const folders = new Set(this.ctx.config.related?.map((mutated) => /src\/(\w+)\//.exec(mutated)?.[1] ?? ''))
    const judges = [...folders].flatMap((folder) => JUDGES[folder] ?? [])
    const rank = ({ moduleId }: TestSpecification) =>
      judges.findIndex((judge) => moduleId.replace(/\/(unit|integration)\//, '/').includes(`/test/${judge}`))
    return files.filter((file) => rank(file) >= 0).sort((a, b) => rank(a) - rank(b))
  }
}

/** Only for Stryker (stryker.config.json). It names the changed file in `related`. */
export default defineConfig({
  test: {
    include: [...new Set(Object.values(JUDGES).flat())].map(
      (judge) => `test/{,unit/,integration/}${judge}${judge.endsWith('/') ? '**/' : ''}*test.ts`,
    ),
    exclude: ['test/unit/relay/sweep/sweep-volume.test.ts'],
    setupFiles: ['test/lab/mutation/fixed-chance.ts', 'test/support/tooling/unmet-faults.ts'],
    // All plans would exceed the timeout, which Stryker would count as a detected change.
    env: { MODEL_RUNS: '0.02' },
    isolate: false,
    testTimeout: 20_000,
    hookTimeout: 20_000,
    sequence: { sequencer: Judges },
  },
})
