import { homedir } from 'node:os'
import { MARKS, type StepResult } from './steps.ts'

export type Report = {
  /** Such as the commit and the Region. */
  readonly facts: Readonly<Record<string, string | undefined>>
  /** The lines of the first part, one for each shape. */
  readonly statements: readonly string[]
  readonly results: readonly StepResult[]
  /** What could not be deleted. */
  readonly left: readonly string[]
}

/** The report as Markdown, to paste into a bug report. */
export function renderReport({ facts, statements, results, left }: Report): string {
  const block = (text: string): string => ['````', text, '````'].join('\n')
  const section = (title: string, text: string): readonly string[] => (text === '' ? [] : [`## ${title}`, text])
  const steps = results.map(({ title, status, seconds }) => `- ${MARKS[status]} ${title}: ${status}, ${seconds} s`)
  const parts = [
    '# Deployment test of dynamodb-outbox',
    Object.entries(facts)
      .map(([name, value = 'unknown']) => `- ${name}: ${value}`)
      .join('\n'),
    ...section('Steps', steps.join('\n')),
    ...section('Statements', statements.length === 0 ? '' : block(statements.join('\n'))),
    ...results.flatMap(({ title, status, text }) =>
      status === 'failed' ? section(`Failed: ${title}`, block(text)) : [],
    ),
    ...section('Not deleted', left.length === 0 ? 'Nothing.' : block(left.join('\n'))),
  ]
  return `${anonymous(parts.join('\n\n'))}\n`
}

/** Takes out account ids, credentials and the names of people. */
function anonymous(text: string): string {
  const secrets = ['AWS_SECRET_ACCESS_KEY', 'AWS_SESSION_TOKEN'].flatMap((name) => process.env[name] ?? [])
  return secrets
    .filter((secret) => secret.length >= 16)
    .reduce((rest, secret) => rest.replaceAll(secret, '<secret>'), text)
    .replace(/(?<!\d)\d{12}(?!\d)/g, '<account>')
    .replace(/\b(AKIA|ASIA|AROA|AIDA)[A-Z0-9]{16,}\b/g, '<key>')
    .replace(/((?:SecretAccessKey|SessionToken)\W+)[\w/+=]+/gi, '$1<secret>')
    .replace(/(:user|:assumed-role\/[^/\s]+)\/[\w+=,.@/-]+/g, '$1/<name>')
    .replaceAll(homedir().length > 1 ? `${homedir()}/` : '~/', '~/')
}
