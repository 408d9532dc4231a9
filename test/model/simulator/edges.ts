import { plainItem } from '../../../src/aws/marshal.ts'
import { isExpired, type LedgerRow, parseLedgerRow, WITHDRAWN } from '../../../src/ledger/format/ledger-row.ts'
import { stateOf } from '../../../src/ledger/format/state.ts'
import { drawnEdges } from '../../support/project/state-diagram.ts'
import type { Item, Table } from './dynamo.ts'

const DRAWN = drawnEdges()

/** Parses a ledger row. Returns undefined for the ledger's other items, such as stored messages and holds. */
export function rowOf(item: Item | undefined): LedgerRow | undefined {
  return item && parseLedgerRow(plainItem(item))
}

/** Checks that each state change of a ledger row appears in the state diagram in docs/internals/ledger.md. */
export function watchEdges(ledger: Table, violation: (text: string) => void): void {
  ledger.onChange(({ before, after, at, by }) => {
    const [row, next] = [rowOf(before), rowOf(after)]
    // Skip items that are not ledger rows, and changes that the test made directly.
    if ((next === undefined && after?.token?.S !== WITHDRAWN) || by === undefined) return
    const [from, to] = [stateOf(row), stateOf(next)]
    const isDrawn = (start: string): boolean => start === to || DRAWN.has(`${start} -> ${to}`)
    if (isDrawn(from) || (row !== undefined && isExpired(row, at) && isDrawn('none'))) return
    violation(
      `ledger row ${after?.sk?.S} went from ${from} to ${to}, which the diagram in docs/internals/ledger.md does not allow`,
    )
  })
}
