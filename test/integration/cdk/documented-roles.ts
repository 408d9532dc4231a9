import { readSection } from '../../support/project/pages.ts'

export const PERMISSIONS_PAGE = 'docs/reference/permissions.md'

/** A row of a table on that page. One with an empty first cell continues the role above it. */
export type Row = { readonly role: string; readonly actions: string; readonly resources: string }

/** The words with which the page names a resource, by its logical id. For other resources, only the action counts. */
const WORDS: readonly (readonly [id: RegExp, words: RegExp])[] = [
  [/^OutboxTable/, /outbox table|^tables/],
  [/^OutboxShopLedger/, /ledger table|^tables/],
  [/^OutboxShopQueue$/, /(its|each|consumer's) queue|^queues/],
  [/^OutboxShopDeadLetterQueue$/, /dead-letter queue|^queues/],
  [/^OutboxRelay(HandOvers|WakeUps)$/, /internal queues/],
]

export async function readRows(section: string): Promise<Row[]> {
  const rows: Row[] = []
  const lines = (await readSection(`${PERMISSIONS_PAGE}#${section}`))
    .split('\n')
    .filter((line) => line.startsWith('| '))
  for (const line of lines.slice(1)) {
    const [, role, actions = '', resources = ''] = line.split('|').map((cell) => cell.trim())
    rows.push({ role: role || (rows.at(-1)?.role ?? ''), actions, resources })
  }

  // "The producer's actions" stands for those of that role's first row.
  return rows.map((row) => {
    const [, other] = /^the (\w+)'s/.exec(row.actions) ?? []
    const actions = other && rows.find(({ role }) => role.startsWith(other))?.actions
    return actions ? { ...row, actions: `${row.actions}: ${actions}` } : row
  })
}

/** Whether these rows allow a permission such as `dynamodb:Query on OutboxTable/index/pending`. */
export function allows(rows: readonly Row[], permission: string): boolean {
  const [action, resource = ''] = permission.split(' on ')
  const [, words = /./] = WORDS.find(([id]) => id.test(resource)) ?? []
  const coversIndex = ({ resources }: Row): boolean => new RegExp(`\`${action}\`[^;]* also on its GSI`).test(resources)
  return rows.some(
    (row) =>
      row.actions.includes(`\`${action}\``) &&
      words.test(row.resources) &&
      (!resource.includes('/index/') || coversIndex(row)),
  )
}
