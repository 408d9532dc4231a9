import { configureGlobal } from 'fast-check'

/** Fixes the seed, so that a mutant gets the same result in each run. Skips shrinking, because any failure kills it. */
configureGlobal({ seed: 1, endOnFailure: true })
