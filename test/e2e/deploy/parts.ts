import { logGroups, queue, stacks, type Thing, table } from './things.ts'

export const CHECK_TABLES = { outboxTable: 'dynamodb-outbox-check', ledgerTable: 'dynamodb-outbox-check-ledger' }
export const PAGER = 'outbox-sample-pager'

const SAMPLE = stacks('OutboxSample')
const SHOP = [stacks('Shop'), table('shop'), logGroups('place-order'), logGroups('Shop', { generated: true })]

/** The parts that can run alone, with everything that they create. Tables and logs come after the stacks that use them. */
export const PARTS = {
  assumptions: {
    about:
      'every shape of PartiQL that the product sends, and the filters of its scans. It needs two tables, and no CDK',
    creates: Object.values(CHECK_TABLES).map(table),
  },
  'first-pages': { about: 'README and docs/start/get-started.md', creates: SHOP },
  upgrade: {
    about: 'an upgrade of a released stack',
    creates: [stacks('Upgraded'), logGroups('Upgraded', { generated: true })],
  },
  migration: {
    about: 'a producer moves from SendMessage to transact, and its consumer stays',
    creates: [stacks('Migrated'), logGroups('Migrated', { generated: true })],
  },
  topics: {
    about: 'a producer moves from Publish to transact, and a consumer reads from a FIFO topic',
    creates: [stacks('OutboxTopics')],
  },
  move: { about: 'a handler moves to another consumer under traffic', creates: [stacks('OutboxMove')] },
  stacks: {
    about: 'consumers in other stacks, and the roles of an operator and a reader',
    creates: [stacks('BlueShop', 'BlueShipping'), stacks('GreenShipping', 'GreenShop')],
  },
  retries: {
    about: 'a consumer that retries 20 times, hangs, is throttled, and exits. On the emulator only with --only',
    creates: [stacks('OutboxRetries')],
  },
  denial: {
    about: 'IAM denies one of two queues for a few seconds. Only on the emulator',
    creates: [stacks('OutboxDenial')],
  },
  deployments: { about: 'docs/guides/without-cdk.md. Only on the emulator', creates: [] },
  routes: { about: 'template --routes, nested in a SAM stack. Only on the emulator', creates: [] },
  sam: {
    about: 'the nested stack with the SAM CLI. Only on the emulator, with --only, and with `sam` on the PATH',
    creates: [],
  },
  tools: {
    about:
      'the recipes for SAM, OpenTofu and Pulumi. Only on the emulator, with --only, and with `sam` and `tofu` on the PATH',
    creates: [],
  },
  alarms: { about: 'an alarm of the sample reaches its topic', creates: [SAMPLE, queue(PAGER)] },
  doctor: { about: 'doctor on the sample, after `alarms`', creates: [SAMPLE, queue(PAGER)] },
  sweeper: { about: 'the sample without its stream', creates: [SAMPLE] },
  operators: {
    about: 'redrive, replay and the pages for operators, on the sample',
    creates: [SAMPLE, queue(PAGER), ...['outbox', 'ledger', 'restored'].map(table)],
  },
  rehearsal: { about: 'this test with a refused statement, and with Ctrl-C. Only on the emulator', creates: [] },
} satisfies Record<string, { readonly about: string; readonly creates: readonly Thing[] }>

export type Part = keyof typeof PARTS

export function createdBy(parts: readonly Part[]): readonly Thing[] {
  const all = parts.flatMap((part): readonly Thing[] => PARTS[part].creates)
  return [...new Map(all.map((thing) => [thing.name, thing])).values()]
}
