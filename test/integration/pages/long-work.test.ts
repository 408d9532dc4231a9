import { describeTestsOf } from './open-page.ts'

await describeTestsOf('docs/guides/long-work.md', ['fan-out.test.ts'])
