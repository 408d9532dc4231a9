import { base64Text } from '../../event/base64-data.ts'
import { escapeNoncharacters } from '../../event/codec.ts'
import { memberTexts } from '../../event/read-json.ts'

export type EventParts = {
  /** The event without its data, as JSON. */
  readonly attributes: string
  /** The JSON of `data`, or the decoded text of `data_base64`. Undefined if `data_base64` is not text. */
  readonly data: string | undefined
}

/**
 * Splits a valid CloudEvent, for a destination that takes only its data as the payload. The stored JSON is copied
 * rather than reserialized, so that large numbers are not rounded.
 */
export function splitEvent(body: string): EventParts {
  const {
    specversion: _,
    data = 'null',
    data_base64: encoded = 'null',
    ...rest
  } = Object.fromEntries(memberTexts(body))
  const members = Object.entries(rest).map(([name, text]) => `${JSON.stringify(name)}:${text}`)
  const isEncoded = data === 'null' && encoded !== 'null'

  return {
    attributes: escapeNoncharacters(`{"specversion":"1.0",${members.join(',')}}`),
    data: isEncoded ? base64Text(JSON.parse(encoded), rest['datacontenttype'] ?? '') : data,
  }
}
