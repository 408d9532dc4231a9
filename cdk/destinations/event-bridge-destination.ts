import { Stack, Token } from 'aws-cdk-lib'
import type { IEventBus } from 'aws-cdk-lib/aws-events'
import { Grant } from 'aws-cdk-lib/aws-iam'
import type { IFunction } from 'aws-cdk-lib/aws-lambda'
import { checkEventOrData } from '../../src/event/attribute-mapping.ts'
import { type DestinationProps, ResourceDestination } from './routes.ts'

export type EventBridgeDestinationProps = DestinationProps & {
  /**
   * What to send in EventBridge's `detail` field. `event` sends the whole event as CloudEvents JSON. `data` sends only
   * the payload, which must be a JSON object. This package's consumers accept both formats.
   * @default - event
   */
  readonly detail?: 'event' | 'data'
}

const OPTIONS = { name: true, detail: true } satisfies Record<keyof EventBridgeDestinationProps, true>

/**
 * Sends events to a classic event bus, which does not keep their order. A bus in another account must allow
 * `events:PutEvents`.
 *
 * @example
 * import type { IEventBus } from 'aws-cdk-lib/aws-events'
 * import { EventBridgeDestination, type TransactionalOutbox } from 'dynamodb-outbox/cdk'
 *
 * declare const outbox: TransactionalOutbox
 * declare const bus: IEventBus
 * outbox.addRoute({ source: 'shop', type: ['order.placed'], to: new EventBridgeDestination(bus) })
 */
export class EventBridgeDestination extends ResourceDestination<IEventBus> {
  private readonly detail: 'event' | 'data'

  constructor(eventBus: IEventBus, props: EventBridgeDestinationProps = {}) {
    super(eventBus, props, OPTIONS)
    this.detail = props.detail ?? 'event'
  }

  protected connect(eventBus: IEventBus, sender: IFunction) {
    if (!Token.isUnresolved(this.detail)) checkEventOrData('EventBridgeDestination: detail', this.detail)
    const resourceArns = [eventBus.eventBusArn]
    Grant.addToPrincipal({ grantee: sender, actions: ['events:DescribeEventBus', 'events:PutEvents'], resourceArns })
    // For a bus in another account, EventBridge needs the ARN.
    const isHere = eventBus.env.account === Stack.of(sender).account
    return { kind: 'event-bus', busName: isHere ? eventBus.eventBusName : eventBus.eventBusArn, detail: this.detail }
  }
}
