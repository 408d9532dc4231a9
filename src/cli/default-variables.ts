import { SQSClient } from '@aws-sdk/client-sqs'
import { thrownMessage } from '../base/errors.ts'
import { omitUndefined } from '../base/members.ts'
import { asFlags } from '../ops/command-line.ts'
import { cliClientConfig } from './client-settings.ts'
import type { Io } from './io.ts'

/*
 * CDK's CLI reads `AWS_DEFAULT_REGION` and `AWS_DEFAULT_PROFILE`, but the SDK does not. So one shell can deploy to one
 * place, and operate on another. Obeying them would send existing scripts elsewhere, so the CLI warns instead.
 */

type Flags = { readonly region?: string; readonly profile?: string }

/**
 * Returns the Region for a command's clients: `--region`, or `AWS_DEFAULT_REGION` if the SDK finds none. Otherwise the
 * result is empty, and the SDK decides. Warns about each of the two variables that is ignored.
 */
export async function chooseRegion(flags: Flags, io: Io): Promise<Pick<Flags, 'region'>> {
  const { AWS_REGION, AWS_DEFAULT_REGION: wanted } = io.env
  const isNamed = flags.region !== undefined || Boolean(AWS_REGION)
  warnAboutProfile(flags, io, isNamed)
  if (isNamed || !wanted) return omitUndefined({ region: flags.region })

  try {
    const found = await new SQSClient(cliClientConfig()).config.region()
    if (found !== wanted)
      io.err(
        `AWS_DEFAULT_REGION is ignored, so the Region is ${found}. To change that, add${asFlags({ region: wanted })}\n`,
      )
    return {}
  } catch (error) {
    // The command's first request reports any other error, such as an invalid Region in the profile.
    return thrownMessage(error) === 'Region is missing' ? { region: wanted } : {}
  }
}

function warnAboutProfile({ profile }: Flags, { env, err }: Io, isRegionNamed: boolean): void {
  const { AWS_PROFILE, AWS_DEFAULT_PROFILE: wanted, AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY } = env
  if (profile !== undefined || AWS_PROFILE || !wanted || wanted === 'default') return

  const hasKeys = Boolean(AWS_ACCESS_KEY_ID && AWS_SECRET_ACCESS_KEY)
  if (!hasKeys)
    err(
      `AWS_DEFAULT_PROFILE is ignored, so your default credentials are used. To change that, add${asFlags({ profile: wanted })}\n`,
    )
  // Here, `--profile` would also replace the keys in the environment.
  else if (!isRegionNamed) err('AWS_DEFAULT_PROFILE is ignored, so its Region is not used. To use it, add --region.\n')
}
