import { UpdateTimeToLiveCommand } from '@aws-sdk/client-dynamodb'
import { LambdaClient, UpdateEventSourceMappingCommand } from '@aws-sdk/client-lambda'
import { SetQueueAttributesCommand } from '@aws-sdk/client-sqs'
import type { Command } from 'commander'
import type { DeployedOutbox } from '../../deployed-names.ts'
import { errorName } from '../../errors.ts'
import { checkDeployment } from '../../ops/doctor/check-deployment.ts'
import type { Finding, Fix } from '../../ops/doctor/deployment.ts'
import type { OutboxSystem } from '../../ops/system.ts'
import { DEV_VARIABLE } from '../../settings.ts'
import { systemCommand } from '../command.ts'
import { EXIT, type Io, printJson, usageError } from '../io.ts'
import { readDeployment } from '../read-deployment.ts'
import { count, wrap } from '../render.ts'

type Options = { readonly fix?: boolean; readonly yes?: boolean }

export function doctorCommand(io: Io): Command {
  return systemCommand<Options>(
    {
      name: 'doctor',
      summary: 'compare the deployed resources with what this version needs',
      examples: ['doctor', 'doctor --fix', 'doctor --fix --yes'],
    },
    io,
    async ({ system, entry, options }) => {
      if (io.env[DEV_VARIABLE])
        throw usageError('`doctor` checks a deployed outbox, but this shell uses the local one of `dev`.')
      const unnamed = unnamedFunctions(entry)
      if (unnamed.length > 0) io.err(`Not checked, because you did not name them: ${unnamed.join(', ')}.\n`)
      const findings = checkDeployment(await readDeployment(system, entry))
      const fixes = options.fix && options.yes ? await fixDeployment(system, findings) : []
      if (options.json)
        printJson(io, { findings, fixes: fixes.map(({ finding, ...rest }) => ({ ...rest, ...finding })) })
      else
        io.out(
          renderFindings(findings, io.columns) +
            renderFixes(fixes, io.columns) +
            nextStep(findings, options, io.columns),
        )
      const fixed = fixes.filter(({ outcome }) => outcome === 'fixed').length
      return findings.length === fixed ? EXIT.ok : EXIT.incomplete
    },
  )
    .option('--fix', 'with --yes: fix what can be changed in place')
    .option('--yes', 'with --fix: do it')
}

/** Names can be missing. For example, an outbox whose events are handled by workers has no relay. */
function unnamedFunctions({ outboxTable, relay, sweeper, consumers }: DeployedOutbox): readonly string[] {
  return [
    ...(outboxTable !== undefined && relay === undefined ? ['the relay (--relay)'] : []),
    ...(outboxTable !== undefined && sweeper === undefined ? ['the sweeper (--sweeper)'] : []),
    ...consumers.filter(({ handler }) => handler === undefined).map(({ name }) => `the function of consumer ${name}`),
  ]
}

function renderFindings(findings: readonly Finding[], width: number): string {
  if (findings.length === 0) return 'No problems found.\n'
  return findings.map((finding) => `${renderFinding(finding, width)}\n`).join('')
}

function renderFinding({ severity, resource, wrong, effect, property, command, fix }: Finding, width: number): string {
  const lines: [string, string][] = [
    ['effect', effect],
    ['in CDK', property],
    ['fix', fix === undefined ? command : `doctor --fix --yes, or: ${command}`],
  ]
  const indent = (name: string, text: string): string =>
    wrap(text, width - 11)
      .split('\n')
      .map((line, n) => `  ${(n === 0 ? name : '').padEnd(8)} ${line}\n`)
      .join('')
  const head = wrap(`${severity === 'error' ? '✗' : '!'} ${resource} ${wrong}`, width)
  return `${head}\n${lines.map(([name, text]) => indent(name, text)).join('')}`
}

function renderFixes(fixes: readonly AppliedFix[], width: number): string {
  const lines = fixes.map(({ finding: { resource, wrong }, outcome, reason }) =>
    outcome === 'fixed'
      ? `fixed: ${resource} ${wrong}`
      : `not fixed (${reason}): ${resource} ${wrong}. Use the command above.`,
  )
  return lines.map((line) => `${wrap(line, width)}\n`).join('')
}

function nextStep(findings: readonly Finding[], { fix, yes }: Options, width: number): string {
  const fixable = findings.filter((finding) => finding.fix !== undefined).length
  if (findings.length === 0 || (fix && yes)) return ''
  const advice = ` \`doctor --fix --yes\` fixes ${fixable} of them, and changes nothing else.`
  return `${wrap(`${count(findings.length, 'problem')} found.${fixable === 0 ? '' : advice}`, width)}\n`
}

/** `refused`: AWS did not accept the change. */
type AppliedFix = { readonly finding: Finding; readonly outcome: 'fixed' | 'refused'; readonly reason?: string }

/** Applies the fixes one by one. Never throws. */
async function fixDeployment(system: OutboxSystem, findings: readonly Finding[]): Promise<readonly AppliedFix[]> {
  const fixes: AppliedFix[] = []
  for (const finding of findings) {
    if (finding.fix === undefined) continue
    try {
      await apply(system, finding.fix)
      fixes.push({ finding, outcome: 'fixed' })
    } catch (error) {
      fixes.push({ finding, outcome: 'refused', reason: errorName(error) })
    }
  }
  return fixes
}

async function apply({ dynamo, sqs }: OutboxSystem, fix: Fix): Promise<void> {
  switch (fix.kind) {
    case 'time-to-live': {
      const specification = { Enabled: true, AttributeName: fix.attribute }
      await dynamo.send(new UpdateTimeToLiveCommand({ TableName: fix.table, TimeToLiveSpecification: specification }))
      return
    }
    case 'queue':
      await sqs.send(new SetQueueAttributesCommand({ QueueUrl: fix.url, Attributes: fix.attributes }))
      return
    case 'mapping': {
      const { FilterCriteria, ...change } = fix.change
      const filters = FilterCriteria === undefined ? {} : { FilterCriteria: { Filters: [...FilterCriteria.Filters] } }
      const lambda = new LambdaClient({ region: await dynamo.config.region() })
      await lambda.send(new UpdateEventSourceMappingCommand({ UUID: fix.id, ...change, ...filters }))
    }
  }
}
