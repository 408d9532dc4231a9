import { expect, it } from 'vitest'
import { redactUrls } from '../../../src/base/credentials.ts'
import { failureReason } from '../../../src/base/errors.ts'

it.each([
  'GET https://pay.example/v1?page=2&api_key=SECRET&size=5#top failed',
  'https://pay.example?X-Amz-Credential=SECRET&X-Amz-Signature=SECRET&X-Amz-Expires=60',
  '/v1?Key=SECRET&subscription-key=SECRET&auth.token=SECRET&amp;sig=SECRET',
  '/login?next=/pay?token=SECRET',
  "failed (/v1?key=SECRET), at '/v2?key=SECRET'; caused by /v3?key=SECRET: Timeout",
  '{"url":"https://pay.example","user":"ada@example.com","next":"/v1?key=SECRET"}',
  '<Url>https://pay.example?key=SECRET</Url><Code>Denied</Code>',
  'Request{method=GET, url=/v1?key=SECRET}',
  '/v1?auth[token]=SECRET&user%5Bpassword%5D=SECRET&filter[key]=o-1',
  'postgres://SECRET@db.example/shop',
  'Is it valid? token=none, and /v1?sort_key=a&code=404&token=&monkey=1',
])('hides only the credentials in %s', (text) => {
  const hidden = text.replaceAll('SECRET', '[hidden]')
  for (const secret of ['abc', 'a.b:c@d%2F==', '[hidden]'])
    expect(redactUrls(text.replaceAll('SECRET', secret))).toBe(hidden)
})

it('hides a password before a stored reason is truncated', () => {
  expect(failureReason(`https://me:${'x'.repeat(600)}@pay.example is down`)).toBe(
    'https://[hidden]@pay.example is down',
  )
})

// With quadratic time, these would run into the limit that guards against a hang.
it.each(['a', '?', '.', '?a', '?a=', '&a=b', ';a', '://', '://a:', 'pass_'])('gets through 1 MB of %s', (part) => {
  for (const start of ['://', '?']) {
    const text = `${start}${part.repeat(1e6 / part.length)}=b`
    expect(redactUrls(text) === text).toBe(true)
  }
})
