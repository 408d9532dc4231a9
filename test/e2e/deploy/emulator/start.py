"""Starts the pinned version of MiniStack, and fixes what it gets wrong:

- IAM knows no batch actions of SQS: `SendMessageBatch` needs `sqs:SendMessage`;
- nor does it know `BatchExecuteStatement`: each statement needs its own action, as `dynamodb:PartiQLUpdate`;
- what `DescribeEventBus` names is a bus, not a rule, and its ARN is a name as well;
- `GetParametersByPath` is authorized against its path, not against `*`;
- a PartiQL condition `pk = ? AND sk = ? AND (a IS MISSING OR a = ?)` names its item all the same: DynamoDB takes it;
- an update of a `GlobalTable` lacks its logical id, so the table gets a new name: CloudFormation adds an index in place;
- CloudFormation takes an alarm with metric math, which has no metric of its own. It is stored, and never evaluated;
- with TLS it would open port 443 too: only the port it was given.

While its folder has a file `refused-statements`, it refuses the PartiQL that matches the regular expression in that file.
It writes each pair of principal and action to its log, once, and whether it was allowed. It listens where BIND_HOST and GATEWAY_PORT say.
"""

import json
import os
import re

from ministack import app
from ministack.core import iam_actions, iam_evaluator
from ministack.services import dynamodb, eventbridge, sts
from ministack.services.cloudformation import provisioners

as_it_was = {
    "enforce": iam_evaluator.enforce,
    "action": iam_actions.extract_iam_action,
    "resource": iam_actions.extract_resource_arn,
    "checks": iam_actions.dynamodb_transaction_checks,
    "bus": eventbridge._describe_event_bus,
    "conditions": dynamodb._pq_conditions,
    "parse": dynamodb._parse_partiql,
    "alarm": provisioners._cw_metric_alarm_record,
}

STATEMENT = re.compile(r'\s*(SELECT|INSERT|UPDATE|DELETE)\b[^"]*"([^"]+)"(?:\s*\.\s*"([^"]+)")?', re.IGNORECASE)


seen = set()
allowed = set()


def enforce(access_key, action, *request, **more):
    refusal = as_it_was["enforce"](access_key, action, *request, **more)
    principal = (sts._sessions.get(access_key) or {}).get("Arn", access_key)
    permission = (principal, action, *request, more.get("resource_arn"))
    # A function that loses a permission is being deleted. So its last calls may be refused.
    if refusal and permission in allowed:
        return refusal
    if not refusal:
        allowed.add(permission)
    line = f"IAM {'refused' if refusal else 'allowed'} {action} {principal}"
    if line not in seen:
        seen.add(line)
        print(line, flush=True)
    return refusal


def iam_action(service, *request):
    action = as_it_was["action"](service, *request)
    return action.removesuffix("Batch") if service == "sqs" and action else action


def iam_resource(service, method, path, headers, body, query, region, account):
    if headers.get("x-amz-target", "").endswith(".DescribeEventBus"):
        name = json.loads(body).get("Name", "default")
        return name if name.startswith("arn:") else f"arn:aws:events:{region}:{account}:event-bus/{name}"
    if headers.get("x-amz-target", "").endswith(".GetParametersByPath"):
        return f"arn:aws:ssm:{region}:{account}:parameter{json.loads(body)['Path']}"
    return as_it_was["resource"](service, method, path, headers, body, query, region, account)


def iam_checks(action, body, region, account):
    """Pairs of action and resource that a request of several parts needs."""
    if action not in ("dynamodb:BatchExecuteStatement", "dynamodb:ExecuteStatement"):
        return as_it_was["checks"](action, body, region, account)
    request = json.loads(body)
    checks = []
    for one in request.get("Statements", [request]):
        verb, table, index = STATEMENT.match(one["Statement"]).groups()
        suffix = f"/index/{index}" if index else ""
        arn = f"arn:aws:dynamodb:{region}:{account}:table/{table}{suffix}"
        checks.append((f"dynamodb:PartiQL{verb.capitalize()}", arn))
    return checks


def describe_event_bus(request):
    return as_it_was["bus"]({**request, "Name": request.get("Name", "default").split("event-bus/")[-1]})


def conditions(where):
    if where is not None and where[0] == "and":
        return conditions(where[1]) + conditions(where[2])
    return as_it_was["conditions"](where)


def alarm_record(name, props):
    if not props.get("Metrics"):
        return as_it_was["alarm"](name, props)
    record = as_it_was["alarm"](name, {**props, "Metrics": None, "MetricName": "math", "Namespace": "math"})
    return {**record, "MetricName": "", "Namespace": "", "Metrics": props["Metrics"]}


def parse_statement(statement, *more, **named):
    if os.path.exists("refused-statements"):
        with open("refused-statements") as file:
            if re.search(file.read(), statement):
                place = f"{os.environ['MINISTACK_REGION']}:{os.environ['MINISTACK_ACCOUNT_ID']}"
                raise ValueError(f"The emulator was told to refuse this on arn:aws:dynamodb:{place}:table/*")
    return as_it_was["parse"](statement, *more, **named)


iam_evaluator.enforce = enforce
iam_actions.extract_iam_action = iam_action
iam_actions.extract_resource_arn = iam_resource
iam_actions.dynamodb_transaction_checks = iam_checks
eventbridge._describe_event_bus = describe_event_bus
dynamodb._pq_conditions = conditions
dynamodb._parse_partiql = parse_statement
provisioners._RESOURCE_HANDLERS["AWS::DynamoDB::GlobalTable"].update(
    update=provisioners._ddb_update, update_with_logical_id=True
)
provisioners._cw_metric_alarm_record = alarm_record
app._port_is_bindable = lambda host, port: False

if __name__ == "__main__":
    app.main()
