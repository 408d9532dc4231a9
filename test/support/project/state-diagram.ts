import { readFileSync } from 'node:fs'
import { join } from 'node:path'

/**
 * The edges of the diagram in docs/internals/ledger.md, each as `from -> to`. An edge that starts at a box starts at each state in
 * it.
 */
export function drawnEdges(): ReadonlySet<string> {
  const page = readFileSync(join(import.meta.dirname, '../../../docs/internals/ledger.md'), 'utf8')
  const [, diagram = ''] = /^stateDiagram-v2\n(.*?)^```/ms.exec(page) ?? []
  const edgesIn = (text: string): string[][] => [...text.matchAll(/(\w+) --> (\w+)/g)].map((edge) => edge.slice(1))
  const boxes = new Map(
    [...diagram.matchAll(/state (\w+) \{(.*?)\}/gs)].map(([, box, text = '']) => [box, edgesIn(text).flat()]),
  )
  return new Set(
    edgesIn(diagram).flatMap(([from = '', to]) => (boxes.get(from) ?? [from]).map((state) => `${state} -> ${to}`)),
  )
}
