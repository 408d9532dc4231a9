/** A priority queue that can also delete any item. Adding and deleting take logarithmic time. */
type Heap<Item> = {
  readonly first: () => Item | undefined
  /** Adds an item. Its rank is computed only here, so to change the rank, delete the item and add it again. */
  readonly add: (item: Item) => void
  /** Removes an item. Returns false if the item was not in the heap. */
  readonly delete: (item: Item) => boolean
  readonly has: (item: Item) => boolean
  readonly size: () => number
}

/** Creates a binary heap. The item with the lowest rank is the first. */
export function createHeap<Item>(rankOf: (item: Item) => number): Heap<Item> {
  type Node = { readonly item: Item; readonly rank: number; at: number }
  const nodes: Node[] = []
  const byItem = new Map<Item, Node>()
  const rankAt = (at: number): number => nodes[at]?.rank ?? Number.POSITIVE_INFINITY

  const neighborOutOfOrder = (node: Node): Node | undefined => {
    const left = 2 * node.at + 1
    const parent = nodes[(node.at - 1) >> 1]
    const child = nodes[rankAt(left + 1) < rankAt(left) ? left + 1 : left]

    if (parent && parent.rank > node.rank) return parent
    return child && child.rank < node.rank ? child : undefined
  }

  /** Sifts a node up or down until the heap property holds again. */
  const settle = (node: Node): void => {
    for (;;) {
      const other = neighborOutOfOrder(node)
      if (other === undefined) return
      ;[node.at, other.at] = [other.at, node.at]
      nodes[node.at] = node
      nodes[other.at] = other
    }
  }

  return {
    first: () => nodes[0]?.item,
    has: (item) => byItem.has(item),
    size: () => nodes.length,
    add: (item) => {
      const node = { item, rank: rankOf(item), at: nodes.length }
      byItem.set(item, node)
      nodes.push(node)
      settle(node)
    },
    delete: (item) => {
      const node = byItem.get(item)
      if (node === undefined) return false

      byItem.delete(item)
      const last = nodes.pop()
      if (last === undefined || last === node) return true
      last.at = node.at
      nodes[last.at] = last
      settle(last)
      return true
    },
  }
}
