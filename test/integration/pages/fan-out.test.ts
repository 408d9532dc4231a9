import { expect, it } from 'vitest'
import { upTo } from '../../support/up-to.ts'
import { openPage } from './open-page.ts'

it('the fan-out sample emits one event per recipient', async () => {
  const { aws, open, put } = await openPage('docs/guides/fan-out.md', { recipients: ['campaign', 'id'] })
  for (const n of upTo(100)) await put('recipients', { campaign: 'spring', id: `r${n}`, email: `${n}@example.org` })
  const { events } = await aws.runHandler((await open('fan-out.ts')).fanOut, { key: 'spring', data: {} })
  expect(events.map(({ key }) => key).sort()).toEqual(Array.from(upTo(100), (n) => `spring/r${n}`).sort())
})
