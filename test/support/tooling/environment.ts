/** Importing this replaces the user's settings with those of all tests, also for child processes. */
import { hideUserSettings } from '../../../src/cli/demo/user-settings.ts'
import { NO_ACCOUNT } from './no-account.ts'

const OTHERS = /^(CDK_|OTEL_|TSX_|(DYNAMODB_ENDPOINT|LOCAL_AWS|NODE_USE_ENV_PROXY|FORCE_COLOR)$)/

hideUserSettings()
for (const name of Object.keys(process.env)) if (OTHERS.test(name)) delete process.env[name]
Object.assign(process.env, NO_ACCOUNT)
