import { DefaultReporter, type TestModule } from 'vitest/node'

/** Prints only failures and the totals. Unlike Vitest's `minimal`, it shows the progress on a terminal. */
export default class QuietReporter extends DefaultReporter {
  protected override printTestModule(module: TestModule): void {
    if (module.state() === 'failed') super.printTestModule(module)
  }
}
