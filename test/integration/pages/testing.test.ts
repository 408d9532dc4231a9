import { describeTestsOf } from './open-page.ts'

await describeTestsOf('docs/guides/testing.md', ['shop.test.ts', 'retries.test.ts', 'reminder.test.ts'])
