import { plainItem } from '../../../src/aws/marshal.ts'
import { isExpired, type LedgerRow, parseLedgerRow, WITHDRAWN } from '../../../src/ledger/format/ledger-row.ts'
import { stateOf } from '../../../src/ledger/format/state.ts'
import { drawnEdges } from '../../support/state-diagram.ts'
import type { Item, Table } from './dynamo.ts'

const DRAWN = drawnEdges()

/** Undefined for letters, holds and the other items of a ledger. */
export function rowOf(item: Item | undefined): LedgerRow | undefined {
  return item && parseLedgerRow(plainItem(item))
}

/** Each change of a ledger row must be an edge of the diagram in docs/internals/ledger.md. */
export function watchEdges(ledger: Table, breach: (text: string) => void): void {
  ledger.onChange(({ before, after, at, by }) => {
    const [row, next] = [rowOf(before), rowOf(after)]
    // Without a process, the test itself has put the row there.
    if ((next === undefined && after?.token?.S !== WITHDRAWN) || by === undefined) return
    const [from, to] = [stateOf(row), stateOf(next)]
    const isDrawn = (start: string): boolean => start === to || DRAWN.has(`${start} -> ${to}`)
    if (isDrawn(from) || (row !== undefined && isExpired(row, at) && isDrawn('none'))) return
    breach(`undrawn: docs/internals/ledger.md has no edge ${from} -> ${to}, which ${after?.sk?.S} has taken`)
  })
}
