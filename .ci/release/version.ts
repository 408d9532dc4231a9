import { copyVersion } from './files.ts'

// `npm version` runs this after it has changed package.json.
copyVersion()
