import type { Rolldown } from 'tsdown'

const NAMED_IMPORT = /^import \{(.*)\} from ("aws-cdk-lib[^"]*");$/gm

/**
 * Lets ES modules take the names of the CDK when they run, as CommonJS does. Node refuses to load a module that imports a
 * missing name. So beside an old CDK, `checkCdkVersion` could never say which version is needed.
 */
export const lateCdkImports: Rolldown.Plugin = {
  name: 'late-cdk-imports',
  renderChunk: (code, { fileName }) => {
    if (!fileName.endsWith('.js')) return null
    return code.replace(NAMED_IMPORT, (_, names: string, from: string, at: number) => {
      return `import * as cdk$${at} from ${from}; const {${names.replaceAll(' as ', ': ')}} = cdk$${at};`
    })
  },
}
