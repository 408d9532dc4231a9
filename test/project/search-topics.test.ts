import { expect, it } from 'vitest'
import { TOPICS } from '../../.ci/site/search/topics.ts'
import { anchorsOf, readPages } from '../support/pages.ts'

it("each topic of the site's search leads to a heading", async () => {
  const pages = await readPages()
  const missing = Object.keys(TOPICS).filter((url) => {
    const [page, anchor = ''] = url.split('.html#')
    // The search does not know the old anchor of a moved section.
    const text = (pages.get(`docs/${page}.md`) ?? '').replace(/<a id=.*?<\/a>/g, '')
    return !anchorsOf(text).includes(anchor)
  })
  expect(missing).toEqual([])
})
