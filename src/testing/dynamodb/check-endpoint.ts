import { invalidSetting } from '../../base/options.ts'

/** The DNS suffixes of AWS's partitions, with their dual-stack forms. */
const AWS_DOMAINS = [
  'amazonaws.com',
  'amazonaws.com.cn',
  'amazonaws.eu',
  'amazonwebservices.com.cn',
  'amazonwebservices.eu',
  'api.aws',
  'aws.hci.ic.gov',
  'aws.ic.gov',
  'aws.scloud',
  'c2s.ic.gov',
  'cloud-aws.adc-e.uk',
  'cloud.adc-e.uk',
  'csp.hci.ic.gov',
  'sc2s.sgov.gov',
]
/** An EC2 instance or a load balancer, which can serve the user's own emulator. */
const OWN_SERVER = /\.(compute(-1)?|elb)\./

/** Throws `INVALID_SETTING` if an endpoint is one of AWS's own. It makes no request. */
export function refuseAwsEndpoint(setting: string, endpoint: string): void {
  const url = URL.parse(endpoint.includes('://') ? endpoint : `https://${endpoint.trim()}`)
  const host = url?.hostname.replace(/\.$/, '') ?? ''
  if (OWN_SERVER.test(host) || !AWS_DOMAINS.some((domain) => host.endsWith(`.${domain}`))) return

  throw invalidSetting(
    setting,
    `names ${host}, an endpoint of AWS. \`dev\` and the test kit create and delete tables, so they need an emulator. Set it to one, such as http://127.0.0.1:8000, or remove it to start dynoxide`,
  )
}
