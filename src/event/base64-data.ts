import { type JsonResult, type LargeNumberPolicy, MAX_DEPTH, NOT_JSON, readJson } from './read-json.ts'

const BASE64 = /^[\w+/-]*={0,2}$/
const JSON_TYPE = /^[^;]*[/+]json\s*(?:;|$)/i
const TEXT_TYPE = /^text\/|^[^;]*[/+](?:xml|yaml|x-www-form-urlencoded)\s*(?:;|$)/i
const CHARSET = /;\s*charset="?([\w.:-]+)/i

/**
 * Decodes a CloudEvent's `data_base64` according to its content type. JSON is parsed, text is returned as a string, and
 * anything else as a `Uint8Array`. Never throws.
 */
export function readBase64Data(encoded: unknown, contentType: unknown, largeNumbers?: LargeNumberPolicy): JsonResult {
  // Ignore line breaks, which some base64 encoders insert.
  if (typeof encoded !== 'string' || !BASE64.test(encoded.replace(/\r?\n/g, '')))
    return { ok: false, reason: 'data_base64 is not base64 text' }

  const type = typeof contentType === 'string' ? contentType : ''
  const isJson = JSON_TYPE.test(type)
  if (!isJson && !TEXT_TYPE.test(type)) return { ok: true, value: new Uint8Array(Buffer.from(encoded, 'base64')) }

  const text = base64Text(encoded, type)
  if (text === undefined) return { ok: false, reason: 'data_base64 is not text in the charset of its datacontenttype' }
  if (!isJson) return { ok: true, value: text }

  const json = readJson(text, largeNumbers)
  if (json.ok) return json
  const fault = json === NOT_JSON ? 'is not JSON' : `is nested more than ${MAX_DEPTH} levels deep`
  return { ok: false, reason: `data_base64 ${fault}` }
}

/**
 * Decodes base64 to a string, using the content type's charset (UTF-8 by default). Returns undefined if the bytes are
 * not valid in that charset.
 */
export function base64Text(encoded: string, contentType: string): string | undefined {
  try {
    return new TextDecoder(CHARSET.exec(contentType)?.[1], { fatal: true }).decode(Buffer.from(encoded, 'base64'))
  } catch {
    return undefined
  }
}
