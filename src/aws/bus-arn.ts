import { invalidSetting } from '../base/options.ts'

const BUS_ARN = /^arn:aws[a-z0-9-]*:events:([a-z0-9-]+):\d{12}:event-busv2\/([A-Za-z0-9][\w.-]{0,255})\/[a-z0-9]{25}$/

/** Parses the ARN of an EventBridge V2 custom event bus. Throws `INVALID_SETTING` for any other string. */
export function readBusArn(path: string, arn: string): { readonly region: string; readonly busName: string } {
  const [, region, busName] = BUS_ARN.exec(arn) ?? []
  if (region !== undefined && busName !== undefined) return { region, busName }
  throw invalidSetting(
    path,
    'must be arn:aws:events:<region>:<account>:event-busv2/<name>/<id>. For a classic bus, use EventBridgeDestination or createEventBridgePublisher',
  )
}
