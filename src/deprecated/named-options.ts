import type * as lists from '../ops/dead-letters/list-dead-letters.ts'
import type * as redrives from '../ops/dead-letters/redrive.ts'
import type * as replays from '../ops/replay/selection/replay-options.ts'
import type * as selections from '../ops/selection.ts'
import type * as retries from '../ops/show/list-retries.ts'

/*
 * Functions such as `redrive` and `replay` accept a string or an array for each filter. The option types exported here
 * declare only `string`, so that users' code that reads these properties as strings still compiles.
 */

type OneName<Options, Names extends keyof Options> = {
  [Key in keyof Options]: Key extends Names ? Extract<Options[Key], string> : Options[Key]
}

type OneSelection<Options> = { [Key in keyof Options]: Key extends 'select' ? Selection : Options[Key] }

/**
 * Selects the dead letters that match all of these filters. Set at least one filter.
 *
 * `ids` can be an array. `listDeadLetters` and `redrive` also accept arrays for `handler`, `failure`, `source` and
 * `group`, although this type declares them as strings. `discard` does not. An array matches any of its values. Strings
 * are not split at commas.
 */
export type Selection = OneName<selections.Selection, 'handler' | 'failure' | 'source' | 'group'>

/**
 * The options of `replay`. This type declares `source`, `type` and `group` as single strings, but the function also
 * accepts arrays. For a replay of `events`, use `Omit<ReplayOptions, 'source'>`.
 */
export type ReplayOptions = OneName<replays.ReplayOptions, 'source' | 'type' | 'group'> & { readonly source: string }

/**
 * The options of `listRetries`. This type declares `handler` as a single string, but the function also accepts an
 * array.
 */
export type RetryOptions = OneName<retries.RetryOptions, 'handler'>

export type RedriveOptions = OneSelection<redrives.RedriveOptions>

export type DeadLetterOptions = OneSelection<lists.DeadLetterOptions>
