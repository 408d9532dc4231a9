import MiniSearch, { type SearchResult } from 'minisearch'
import { findWords } from './find-words.ts'
import { termOf, wordsOf } from './terms.ts'

/** The first pattern that matches a section's URL gives its weight. All other sections have 1. */
const WEIGHTS: readonly (readonly [RegExp, number])[] = [
  // History, and lists of links
  [/\/CHANGELOG|\/docs\/(reference\/)?#|#next-steps$/, 0.35],
  // What contributors read
  [/\/(internals\/|architecture|CONTRIBUTING|ops-types)/, 0.45],
  // The API reference
  [/\/examples\/|\/reference\/(cdk|consumer|ops|outbox|relay|testing|worker)\./, 0.65],
  // Edge cases and incidents
  [
    /\/reference\/(?!guarantees|limits|errors|performance|permissions)|\/(runbook|upgrading|restore|lost-events|maturity|SECURITY)\./,
    0.85,
  ],
  // An introduction to a topic that has its own page
  [/-events\.html#call-external-apis$/, 0.85],
  // What most users need
  [
    /\/(concepts|write-events|handle-events|external-apis|ordering|rate-limits|timers|recipes|testing|fan-out|status|dead-letters)\./,
    1.25,
  ],
]
/** How much a word counts for a section if only another section of its page has it. */
const ELSEWHERE_WEIGHT = 0.4
/** Lowers each further section of a page, so that the first hits offer several pages. */
const SAME_PAGE_WEIGHT = 0.55
/** Raises a section that has every word as it was typed, stop words too. That finds a pasted message. */
const LITERAL_WEIGHT = 1.5
const ERROR_CODE = /\b[A-Z]+_[A-Z_]+\b/

const pageOf = (id: string): string => id.replace(/#.*/, '')

function bestScores(hits: readonly SearchResult[], keyOf: (id: string) => string): Map<string, number> {
  const best = new Map<string, number>()
  for (const { id, score } of hits) best.set(keyOf(id), Math.max(score, best.get(keyOf(id)) ?? 0))
  return best
}

function weightOf(id: string, question: string): number {
  if (ERROR_CODE.test(question) && id.includes('/reference/errors.')) return 3
  return WEIGHTS.find(([pattern]) => pattern.test(id))?.[1] ?? 1
}

function search(index: MiniSearch, question: string): SearchResult[] {
  const found = findWords(index, question)
  const words = found.map((hits) => ({ sections: bestScores(hits, String), pages: bestScores(hits, pageOf) }))
  const literal = new Set(index.search(question).map(({ id }) => id))
  const scoreOf = (id: string): number => {
    const sum = words
      .map(({ sections, pages }) => Math.max(sections.get(id) ?? 0, ELSEWHERE_WEIGHT * (pages.get(pageOf(id)) ?? 0)))
      .reduce((total, score) => total + score, 0)
    const matched = words.filter(({ sections }) => sections.has(id)).length
    return sum * Math.sqrt(matched) * weightOf(id, question) * (literal.has(id) ? LITERAL_WEIGHT : 1)
  }

  const typed = new Map(wordsOf(question).map((word) => [termOf(word), word]))
  const sections = new Map<string, SearchResult>()
  for (const hit of found.flat()) {
    const section = sections.get(hit.id) ?? { ...hit, score: scoreOf(hit.id), match: {} as SearchResult['match'] }
    // VitePress highlights the keys of `match`. The stem of "retry" is "retri".
    for (const term of hit.terms) section.match[typed.get(term) ?? term.replace(/(?<=...)i$/, '')] = []
    sections.set(hit.id, section)
  }
  return spreadPages([...sections.values()])
}

function spreadPages(hits: readonly SearchResult[]): SearchResult[] {
  const byScore = (a: SearchResult, b: SearchResult): number => b.score - a.score
  const seen = new Map<string, number>()
  const lowered = hits.toSorted(byScore).map((hit) => {
    const earlier = seen.get(pageOf(hit.id)) ?? 0
    seen.set(pageOf(hit.id), earlier + 1)
    return { ...hit, score: hit.score * SAME_PAGE_WEIGHT ** earlier }
  })
  return lowered.sort(byScore)
}

/** Opens the index that VitePress has built. */
export function loadJSON(json: string): { readonly search: (question: string) => SearchResult[] } {
  const index = MiniSearch.loadJSON(json, {
    fields: ['title', 'titles', 'text'],
    tokenize: wordsOf,
    processTerm: termOf,
    searchOptions: { combineWith: 'AND', bm25: { k: 1.2, b: 0.5, d: 0.2 } },
  })
  return { search: (question) => search(index, question.replace(/\w+n['’]t\b/g, 'not')) }
}

/** The search box imports this in place of MiniSearch. */
export default { loadJSON }
