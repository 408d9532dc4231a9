import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join, relative } from 'node:path'
import type { Reporter, TestModule, TestRunEndReason, TestSpecification, Vitest } from 'vitest/node'
import { CASES } from '../project/cases.ts'

/** Where the outcome is written. Git ignores the folder. */
const PAGE = '.vitest/cases.md'

/**
 * After a run of the whole suite, writes which passing tests prove which case, and fails the run if a case has none. A
 * filtered or interrupted run says nothing about the rest, and writes nothing.
 */
export default class CasesReporter implements Reporter {
  #vitest: Vitest | undefined
  #lines = false

  onInit(vitest: Vitest): void {
    this.#vitest = vitest
  }

  onTestRunStart(specifications: readonly TestSpecification[]): void {
    this.#lines = specifications.some(({ testLines }) => testLines !== undefined)
  }

  async onTestRunEnd(modules: readonly TestModule[], _errors: unknown, reason: TestRunEndReason): Promise<void> {
    const vitest = this.#vitest
    if (vitest === undefined || reason === 'interrupted' || !(await this.#isWhole(vitest, modules))) return
    const { root } = vitest.config
    const proofs = modules.flatMap((module) => proofsOf(module, root))
    const cases = CASES.map((one) => ({ ...one, proofs: proofs.filter(({ proves }) => proves.includes(one.id)) }))
    const sections = cases.map(({ area, title, proofs: by }) => {
      const lines = by.map(({ file, test }) => `- ${test} (${file})\n`).sort()
      return `## ${area}: ${title}\n\n${lines.join('') || '**No test proves this.**\n'}`
    })
    await mkdir(dirname(join(root, PAGE)), { recursive: true })
    await writeFile(join(root, PAGE), `# The reported cases, and the tests that prove them\n\n${sections.join('\n')}`)
    const unproven = cases.filter((one) => one.proofs.length === 0)
    if (unproven.length === 0) return
    process.exitCode = 1
    vitest.logger.error(`\n${unproven.length} cases of test/support/project/cases.ts have no passing test:`)
    for (const { id, title } of unproven) vitest.logger.error(`  ${id}: ${title}`)
  }

  async #isWhole(vitest: Vitest, modules: readonly TestModule[]): Promise<boolean> {
    const { project, tagsFilter } = vitest.config
    const filters = [vitest.getGlobalTestNamePattern(), tagsFilter, project[0]]
    if (this.#lines || filters.some((filter) => filter !== undefined)) return false
    const all = await vitest.globTestSpecifications()
    const ran = new Set(modules.map(({ moduleId }) => moduleId))
    return all.every(({ moduleId }) => ran.has(moduleId))
  }
}

function proofsOf(module: TestModule, root: string) {
  const file = relative(root, module.moduleId)
  return Array.from(module.children.allTests('passed'), (test) => {
    return { file, test: test.fullName, proves: test.meta().proves ?? [] }
  })
}
