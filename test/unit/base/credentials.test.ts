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

it.each([
  'POST https://hooks.slack.com/services/T024BE7LD/B024BE7LH/SECRET failed with 503',
  "{ path: '/services/T000/B000/SECRET', status: 429 }",
  'https://hooks.slack.com/triggers/E024BE7LD/6345678901234/SECRET',
  'https://hooks.slack.com/workflows/T024BE7LD/A024BE7LH/442345678901234567/SECRET',
  'https://hooks.slack.com/app-actions/T024BE7LD/6345678901234/SECRET',
  'https://discord.com/api/webhooks/123456789012345678/SECRET?wait=true',
  '(https://ptb.discordapp.com/api/v10/webhooks/123456789012345678/SECRET/messages/1)',
  'https://shop.webhook.office.com/webhookb2/SECRET: Timeout',
  'https://api.telegram.org/bot123456789:SECRET/sendMessage',
  'https://chat.shop.example/hooks/SECRET, retrying',
  'https://open.larksuite.com/open-apis/bot/v2/hook/SECRET',
])("hides only the token of a chat's webhook in %s", (text) => {
  const hidden = text.replaceAll('SECRET', '[hidden]')
  for (const secret of ['x7kq9m3wz1hb5tj8rn4cy6pdfa', '[hidden]'])
    expect(redactUrls(text.replaceAll('SECRET', secret))).toBe(hidden)
})

it.each([
  'https://hooks.slack.com/services/T024BE7LD/B024BE7LH/SECRET',
  'https://discord.com/api/webhooks/123456789012345678/SECRET',
  'https://SECRET@db.example/shop',
  'https://pay.example/v1?page=2&api_key=SECRET',
])('hides the secret in %s if JSON has escaped its punctuation', (url) => {
  const asCode = (sign: string) => `\\u00${sign.charCodeAt(0).toString(16)}`
  const plain = url.replace('SECRET', 'x7kq9m3w')
  for (const escaped of [
    plain.replaceAll('/', '\\/'),
    plain.replaceAll('/', '\\\\\\/'),
    plain.replace(/[/&=]/g, asCode),
  ]) {
    const hidden = redactUrls(`{"url":"${escaped}"}`)
    expect(hidden).not.toContain('x7kq9m3w')
    expect(JSON.parse(hidden).url).toBe(url.replace('SECRET', '[hidden]'))
    expect(redactUrls(hidden)).toBe(hidden)
  }
})

it('hides the whole path of a Teams webhook whose `@` is escaped', () => {
  const start = 'https://shop.webhook.office.com/webhookb2/'
  expect(redactUrls(`${start}1b%402c/IncomingWebhook/x7kq9m3w/3d`)).toBe(`${start}[hidden]`)
})

it.each([
  'https://api.shop.example/services/TAX/BILLING/invoice-1',
  'https://api.shop.example/webhooks/0b9e5c1a-7c1e-4a53-9d0e-3f1b2a4c5d6e/retry',
  'https:\\/\\/api.shop.example\\/v1?page=2\\u0026size=5',
  'https://hooks.shop.example/hooks/01ARZ3NDEKTSV4RRFFQ69G5FAV',
  'https://api.shop.example/api/webhooks/17/deliveries',
  'https://api.shop.example/services/billing/invoices/in_1MtHbELkdIwHu7ixl4OzzPMv',
  'https://sqs.us-east-1.amazonaws.com/111111111111/hooks.fifo',
  'arn:aws:dynamodb:us-east-1:111111111111:table/webhooks/stream/2027-01-15T08:00:00.000',
])('finds no token in %s', (text) => {
  expect(redactUrls(text)).toBe(text)
})

it.each(['/services/T00', '/hooks/a', '/bot1', '/api/webhooks/1'])('gets through a path with 1 MB of %s', (part) => {
  const text = part.repeat(1e6 / part.length)
  expect(redactUrls(text) === text).toBe(true)
})

const UNPARSED = 'Failed to parse URL from '

it.each([
  'https://LOGIN@pay.example/v1',
  'https://LOGIN@pay.example:8443/users/ada@example.com?cc=bo@example.com',
  'https://LOGIN@payments',
  'https://LOGIN@[::1]:8443/v1',
  '//LOGIN@pay.example',
  ' https://LOGIN@pay.example',
  'https://LOGIN@pay.example/v1: tell ada@example.com',
])('hides an unescaped password that fetch could not parse, and keeps the rest of %s', (url) => {
  const hidden = UNPARSED + url.replace('LOGIN', '[hidden]')
  for (const login of [
    'me:a#b',
    'me:a/b',
    'me:a?b',
    ':#',
    'me:a?key=b',
    'me:a#b@c/d',
    'me@example.com:a/b:"c',
    '[hidden]',
  ])
    expect(redactUrls(UNPARSED + url.replace('LOGIN', login))).toBe(hidden)
})

it('hides both an unescaped password and a credential in the query', () => {
  expect(redactUrls(`${UNPARSED}https://me:a#b@pay.example?token=c@d`)).toBe(
    `${UNPARSED}https://[hidden]@pay.example?token=[hidden]`,
  )
})

it.each([
  `${UNPARSED}/users/ada@example.com`,
  `${UNPARSED}undefined/users/a:b@example.com`,
  `${UNPARSED}https://pay%.example/users/a:b@example.com`,
  `${UNPARSED}http://localhost:undefined/v1, says ada@example.com`,
  'GET https://pay.example/users/ada@example.com failed',
  'https://api.example: timeout while mailing ada@example.com',
  'https://api.example:8443 timed out while mailing ada@example.com',
  'https://api.example:8443/v1: timeout while mailing ada@example.com',
  '{"request":{"url":"https://pay.example:8443"},"user":"ada@example.com"}',
  JSON.stringify('{"url":"https://pay.example:8443/v1","user":"ada@example.com"}'),
  'https://registry.example:4873/@shop/events',
  'at run (file:///app/node_modules/@shop/mail/index.js:3:7)',
  'http://[::1]:8443/users/ada@example.com',
  'ssh://git.example:shop/events\nask ada@example.com',
])('finds no password in %s', (text) => {
  expect(redactUrls(text)).toBe(text)
})

it.each([
  'cannot connect to postgres://LOGIN@db.example/x',
  'postgres://LOGIN@db.example:5432/x is down, tell ada@example.com',
  '{"url":"redis://LOGIN@cache","user":"ada@example.com"}',
  "tried 'amqp://LOGIN@one.example' and 'amqp://LOGIN@[::1]:5672'",
  'jdbc:mysql://LOGIN@db.example/x?ssl=true',
])('hides a password with unescaped characters, and keeps the rest of %s', (text) => {
  const hidden = text.replaceAll('LOGIN', '[hidden]')
  for (const login of [
    'app:p#ss/w?rd',
    'app:p@ss/w@rd',
    'app:/pass',
    'app:"pass',
    'app:1234',
    'app:123456/pass',
    'app:12-x',
    'app:my pass phrase',
    ':p#ss',
    'app@example.com:p?ss',
    '[hidden]',
  ])
    expect(redactUrls(text.replaceAll('LOGIN', login))).toBe(hidden)
})

it.each([
  ['postgres://app:1234#pass@db.example/x', 'postgres://app:1234#[hidden]@db.example/x'],
  ['https://pay.example:8443/users/ada@example.com failed', 'https://pay.example:8443/[hidden]@example.com failed'],
  ['https://me:p#ss@pay.example?token=abc&page=2 failed', 'https://[hidden]@pay.example?token=[hidden]&page=2 failed'],
  ['https://me:pass@pay.example?token=abc@def failed', 'https://[hidden]@ failed'],
])('hides everything that could be a secret in %s', (text, hidden) => {
  expect([redactUrls(text), redactUrls(hidden)]).toEqual([hidden, hidden])
})

it.each(['a', ' ', '@', 'a ', '"', '"}', '",\\', '://a:b ', '?a'])(
  'gets through a password with 1 MB of %s',
  (part) => {
    expect(redactUrls(`://me:#${part.repeat(1e6 / part.length)}\n!`).endsWith('!')).toBe(true)
  },
)

it('keeps an unescaped password out of a stored reason', () => {
  expect(failureReason('postgres://app:p#ss/w?rd@db.example/x is down')).toBe(
    'postgres://[hidden]@db.example/x is down',
  )
})

it('hides a password before a stored reason is truncated', () => {
  expect(failureReason(`https://me:${'x'.repeat(600)}@pay.example is down`)).toBe(
    'https://[hidden]@pay.example is down',
  )
})

// With quadratic time, these would run into the limit that guards against a hang.
it.each(['a', '?', '.', '?a', '?a=', '&a=b', ';a', '://', '://a:', 'pass_', '\\', '\\/'])(
  'gets through 1 MB of %s',
  (part) => {
    for (const start of ['://', '?']) {
      const text = `${start}${part.repeat(1e6 / part.length)}=b`
      expect(redactUrls(text) === text).toBe(true)
    }
  },
)

it.each(['a', '/', ':', '@a', '@a.', '@a.a!'])('gets through an invalid URL with 1 MB of %s', (part) => {
  for (const start of ['', '//', '//me:#']) {
    const text = redactUrls(`${UNPARSED}${start}${part.repeat(1e6 / part.length)}!`)
    expect(text.startsWith(UNPARSED) && text.endsWith('!')).toBe(true)
  }
})
