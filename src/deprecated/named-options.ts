import type * as lists from '../ops/dead-letters/list-dead-letters.ts'
import type * as redrives from '../ops/dead-letters/redrive.ts'
import type * as replays from '../ops/replay/replay-options.ts'
import type * as selections from '../ops/selection.ts'
import type * as retries from '../ops/show/list-retries.ts'

/*
 * The functions take a list wherever they take a name. The exported types of their options do not, because programs
 * read these members as `string`.
 */

type OneName<Options, Names extends keyof Options> = {
  [Key in keyof Options]: Key extends Names ? Extract<Options[Key], string> : Options[Key]
}

type OneSelection<Options> = { [Key in keyof Options]: Key extends 'select' ? Selection : Options[Key] }

/**
 * Selects the dead letters that match all of these. Set at least one. `listDeadLetters` and `redrive` take lists, which
 * select each of their values. `discard`, and a variable of this type, take a list only for `ids`. A comma is part of a
 * name.
 */
export type Selection = OneName<selections.Selection, 'handler' | 'failure' | 'source' | 'group'>

/** In this type, `source`, `type` and `group` are each one `string`. `replay` also takes lists. */
export type ReplayOptions = OneName<replays.ReplayOptions, 'source' | 'type' | 'group'>

/** In this type, `handler` is one `string`. `listRetries` also takes a list. */
export type RetryOptions = OneName<retries.RetryOptions, 'handler'>

export type RedriveOptions = OneSelection<redrives.RedriveOptions>

export type DeadLetterOptions = OneSelection<lists.DeadLetterOptions>
