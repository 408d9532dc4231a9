import { BaseSequencer, type TestSpecification } from 'vitest/node'

const SLOW =
  /\/test\/model\/(failures|on-call|pipeline|procedures|redrive|routes|slow-outage|verify)\/|install-and-demo/

/**
 * In a fresh clone, Vitest starts the largest files first. Each of these models has a small test file that runs for
 * minutes, so it would start last and leave the other processors idle. So would the demo.
 */
export class ModelsFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId }: TestSpecification): number => (SLOW.test(moduleId) ? 0 : 1)
    return (await super.sort(files)).sort((a, b) => rank(a) - rank(b))
  }
}
