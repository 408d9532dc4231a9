import type { Command } from 'commander'
import { pluralize } from '../../base/words.ts'
import type { DeployedOutbox } from '../../deployment/deployed-names.ts'
import { DEV_VARIABLE } from '../../deployment/settings.ts'
import { checkDeployment } from '../../ops/doctor/check-deployment.ts'
import { upgradeAdvice } from '../../ops/doctor/check-tables.ts'
import type { Finding } from '../../ops/doctor/deployment.ts'
import { fixTextOf, OWN_TOOL, withRegionFlags } from '../../ops/doctor/deployment.ts'
import { readVersions } from '../../ops/doctor/versions.ts'
import { checkRoutes } from '../../ops/status/wiring-notes.ts'
import { checkSystem } from '../../ops/system.ts'
import { createTally } from '../../ops/tally.ts'
import { splitLedgerNotes } from '../../ops/wiring/namesakes.ts'
import { systemCommand } from '../command.ts'
import { type AppliedFix, fixDeployment } from '../doctor/fix-deployment.ts'
import { readDeployment } from '../doctor/read-deployment.ts'
import { describeVersions, mixedVersionNotes } from '../doctor/render-versions.ts'
import { type Io, usageError } from '../io.ts'
import { type Block, commandBlock, fields, printToStderr, verbatim } from '../report.ts'
import { describeTarget, withTarget } from '../target.ts'

type Options = { readonly fix?: boolean; readonly yes?: boolean; readonly strict?: boolean }

export function doctorCommand(io: Io): Command {
  return systemCommand<Options>(
    {
      name: 'doctor',
      summary: 'compare the deployed resources with what this version needs',
      examples: ['doctor', 'doctor --strict', 'doctor --fix', 'doctor --fix --yes'],
      reads: ['--relay', '--sweeper'],
      changes: ({ fix = false }) => fix,
    },
    io,
    async ({ system, entry, target, profile, options }) => {
      if (io.env[DEV_VARIABLE])
        throw usageError('`doctor` checks a deployed outbox, but this shell uses the local one of `dev`.')

      const check = async (): Promise<readonly Finding[]> => checkDeployment(await readDeployment(system, entry))
      const deployment = await readDeployment(system, entry)
      const advice = upgradeAdvice(deployment.outboxTable)
      printToStderr(io, advice)

      const findings = checkDeployment(deployment)
      const withFlags = (finding: Finding): Finding => withRegionFlags(finding, options.region, profile)
      const shown = findings.map(withFlags)
      const fixes = options.fix && options.yes ? await fixDeployment(system, findings, check) : []

      const checked = checkSystem('doctor', system)
      const [routes, versions] = await Promise.all([checkRoutes(checked), readVersions(checked)])
      const tied = entry.consumers.filter(({ untied }) => untied === undefined)
      const notes = [...routes.notes, ...splitLedgerNotes(tied), ...mixedVersionNotes(versions)]
      printToStderr(io, [describeScope(entry), routes.unchecked])

      const result = {
        findings: shown,
        fixes: fixes.map(({ finding, ...rest }) => ({ ...rest, ...withFlags(finding) })),
        versions,
        ...(notes.length > 0 && { notes }),
      }
      const fixed = fixes.filter(({ outcome }) => outcome === 'fixed').map(({ finding }) => finding)
      const open = findings.filter((finding) => !fixed.includes(finding))
      return {
        json: options.fix ? withTarget(result, target, createTally()) : result,
        text: [
          options.fix && describeTarget(target, createTally()),
          describeVersions(versions, checked.clock.now()),
          shown.map(describeFinding),
          fixes.map(describeFix),
          notes,
          options.fix && options.yes && findings.length > 0 ? afterFix(fixes) : nextStep(findings, options),
        ],
        ok: open.every(({ advice, note }) => note || (advice && !options.strict)),
      }
    },
  )
    .option('--strict', 'exit with 1 for advice too')
    .option('--fix', 'with --yes: fix what can safely be changed in place')
    .option('--yes', 'with --fix: do it')
}

/** Describes what `doctor` has checked, so that the operator knows what "No problems found" covers. */
function describeScope({ outboxTable, consumers }: DeployedOutbox): string {
  const outbox = outboxTable === undefined ? 'no outbox' : `the outbox ${outboxTable}`
  return `Looked at ${outbox} and ${pluralize(consumers.length, 'consumer')}. \`doctor\` does not check IAM roles, key policies, and the buses and topics that get events.`
}

function describeFinding(finding: Finding): Block {
  const { severity, resource, wrong, effect, property, shell, fix, ownFunction } = finding
  const sentence = [fix && '`doctor` with --fix, or:', fixTextOf(finding)].filter(Boolean).join(' ')
  return [
    `${severity === 'error' ? '✗' : '!'} ${finding.label ?? resource} ${wrong}${suffixOf(finding)}`,
    fields([
      ['  effect', effect],
      [ownFunction ? '  setting' : '  in CDK ', property],
      ['  fix', sentence || 'run:'],
      ['', shell, 'exact'],
    ]),
    verbatim(''),
  ]
}

function suffixOf({ note, advice }: Finding): string {
  if (note) return ' (note)'
  return advice ? ' (advice)' : ''
}

function describeFix({ finding: { resource, wrong, ownFunction }, outcome, reason }: AppliedFix): string {
  if (outcome === 'fixed' && ownFunction)
    return `fixed until your next deployment: ${resource} ${wrong}. Make the same change in ${OWN_TOOL}.`
  if (outcome === 'fixed') return `fixed: ${resource} ${wrong}`
  if (outcome === 'refused') return `not fixed (${reason}): ${resource} ${wrong}. Use the command above.`
  return `changed, but AWS does not show it yet: ${resource} ${wrong}. Run \`doctor\` again in a minute.`
}

const CHANGE_THE_CODE = "Check your stack's code, and change it too, or a later deployment can undo the fix."

function afterFix(fixes: readonly AppliedFix[]): Block {
  return fixes.some(({ outcome, finding }) => outcome !== 'refused' && !finding.ownFunction) && CHANGE_THE_CODE
}

function nextStep(findings: readonly Finding[], { fix, strict }: Options): Block {
  const fixable = findings.filter((finding) => finding.fix !== undefined).length
  const advice = findings.filter((finding) => finding.advice && !finding.note).length
  const problems = findings.filter((finding) => !finding.advice).length

  const sentences = [
    problems === 0 ? 'No problems found in the configuration.' : `${pluralize(problems, 'problem')} found.`,
    advice > 0 && `${pluralize(advice, 'finding is', 'findings are')} advice.`,
    problems === 0 && advice > 0 && !strict && 'To exit with 1 for advice, add --strict.',
  ]

  const fixAll = [
    fix && CHANGE_THE_CODE,
    `This fixes ${fixable} of them, and changes nothing else:`,
    commandBlock('doctor --fix --yes'),
  ]
  const seeEvents = [
    '`doctor` does not run your code. If a function does not start, read its log. If that has no error, see "The log is empty" in docs/operate/runbook.md.',
    'To see whether events are being handled, run:',
    commandBlock('status'),
  ]
  return [sentences.filter(Boolean).join(' '), problems === 0 && seeEvents, fixable > 0 && fixAll]
}
