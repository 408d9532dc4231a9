import { SQSClient } from '@aws-sdk/client-sqs'
import { thrownMessage } from '../base/errors.ts'
import { omitUndefined } from '../base/members.ts'
import { asFlags } from '../ops/command-line.ts'
import { cliClientConfig } from './client-settings.ts'
import { type Io, usageError } from './io.ts'

/*
 * CDK's CLI reads `AWS_DEFAULT_REGION` and `AWS_DEFAULT_PROFILE`, but the SDK does not. So one shell could deploy to one
 * place, and operate on another. If the two would disagree, the CLI refuses to run until the user has chosen.
 */

type Flags = { readonly region?: string; readonly profile?: string }

/**
 * Returns the Region for a command's clients: `--region`, or `AWS_DEFAULT_REGION` if the SDK finds none. Otherwise the
 * result is empty, and the SDK decides. Throws a usage error if one of the two variables disagrees with the SDK.
 */
export async function chooseRegion(flags: Flags, { env }: Io): Promise<Pick<Flags, 'region'>> {
  const { AWS_REGION, AWS_DEFAULT_REGION: wanted } = env
  const isNamed = flags.region !== undefined || Boolean(AWS_REGION)
  checkProfile(flags, env, isNamed)
  if (isNamed || !wanted) return omitUndefined({ region: flags.region })

  let found: string
  try {
    found = await new SQSClient(cliClientConfig()).config.region()
  } catch (error) {
    // The command's first request reports any other error, such as an invalid Region in the profile.
    return thrownMessage(error) === 'Region is missing' ? { region: wanted } : {}
  }
  if (found === wanted) return {}
  throw usageError(
    `AWS_DEFAULT_REGION is ${wanted}, but your profile has the Region ${found}. Add${asFlags({ region: wanted })} or${asFlags({ region: found })}.`,
  )
}

function checkProfile({ profile }: Flags, env: Io['env'], isRegionNamed: boolean): void {
  const { AWS_PROFILE, AWS_DEFAULT_PROFILE: wanted, AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY } = env
  if (profile !== undefined || AWS_PROFILE || !wanted || wanted === 'default') return

  if (!(AWS_ACCESS_KEY_ID && AWS_SECRET_ACCESS_KEY))
    throw usageError(
      `The AWS SDK ignores AWS_DEFAULT_PROFILE, and would use your default credentials. Add${asFlags({ profile: wanted })}, or unset the variable.`,
    )
  // Here, `--profile` would also replace the keys in the environment.
  if (!isRegionNamed)
    throw usageError('The AWS SDK ignores AWS_DEFAULT_PROFILE, and would not use its Region. Add --region.')
}
