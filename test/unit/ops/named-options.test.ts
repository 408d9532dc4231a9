import { expectTypeOf, it } from 'vitest'
import type * as ops from '../../../src/ops/index.ts'

type Name = string | undefined
type OptionsOf<Call extends (...args: never) => unknown> = NonNullable<Parameters<Call>[1]>

it('exported types such as ReplayOptions declare each filter as a string, not an array', () => {
  expectTypeOf<ops.Selection['handler' | 'failure' | 'source' | 'group']>().toEqualTypeOf<Name>()
  expectTypeOf<(ops.RedriveOptions | ops.ActOptions)['select']>().toEqualTypeOf<ops.Selection>()
  expectTypeOf<ops.DeadLetterOptions['select']>().toEqualTypeOf<ops.Selection | undefined>()
  expectTypeOf<ops.ReplayOptions['source']>().toEqualTypeOf<string>()
  expectTypeOf<ops.ReplayOptions['type' | 'group']>().toEqualTypeOf<Name>()
  expectTypeOf<ops.RetryOptions['handler']>().toEqualTypeOf<Name>()
})

it('functions such as `redrive` and `replay` accept a string or an array as a filter', () => {
  type Lists = { handler: string[]; source: string[]; group: string[] }
  expectTypeOf<ops.RedriveOptions | { by: string; select: Lists }>().toExtend<OptionsOf<typeof ops.redrive>>()
  expectTypeOf<ops.DeadLetterOptions | { select: Lists }>().toExtend<OptionsOf<typeof ops.listDeadLetters>>()
  expectTypeOf<ops.ReplayOptions | { by: string; source: string[] }>().toExtend<OptionsOf<typeof ops.replay>>()
  expectTypeOf<ops.RetryOptions | { handler: string[] }>().toExtend<OptionsOf<typeof ops.listRetries>>()
})
