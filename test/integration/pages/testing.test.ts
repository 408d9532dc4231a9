import { describeTestsOf } from './open-page.ts'

await describeTestsOf('docs/guides/testing.md', ['shop.test.ts', 'time.test.ts'])
