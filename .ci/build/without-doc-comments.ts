import type { Rolldown } from 'tsdown'

/** Takes the comments out of the JavaScript. Editors show those of the type declarations, which stay. */
export const withoutDocComments: Rolldown.Plugin = {
  name: 'without-doc-comments',
  renderChunk: (code, { fileName }) => {
    if (!/\.c?js$/.test(fileName)) return null
    return code.replace(/^[ \t]*\/\*\*(?:[^*]|\*(?!\/))*\*\/\n/gm, '')
  },
}
