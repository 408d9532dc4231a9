import { DefaultReporter, type TestModule } from 'vitest/node'

/** Prints only failures and the totals. Unlike Vitest's `minimal`, it shows the progress on a terminal. */
export default class QuietReporter extends DefaultReporter {
  protected override printTestModule(module: TestModule): void {
    if (module.state() === 'failed') super.printTestModule(module)
  }

  override onTestRunEnd(...results: Parameters<DefaultReporter['onTestRunEnd']>): void {
    super.onTestRunEnd(...results)
    if (Number(this.ctx.config.env['MODEL_RUNS']) < 1)
      this.log('The random tests ran a sample of their cases. To run all of a file: npx vitest run <file>\n')
  }
}
