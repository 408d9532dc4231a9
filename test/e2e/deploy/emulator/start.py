"""Starts the pinned version of MiniStack with the corrections of examples/emulator.py, and fixes its IAM and TLS:

- IAM knows no batch actions of SQS and SNS: `SendMessageBatch` needs `sqs:SendMessage`, and `PublishBatch` `sns:Publish`;
- nor does it know `BatchExecuteStatement`: each statement needs its own action, as `dynamodb:PartiQLUpdate`;
- reading a function's reserved concurrency needs `lambda:GetFunctionConcurrency`, not the action that sets it;
- what `DescribeEventBus` names is a bus, not a rule;
- `GetParametersByPath` is authorized against its path, not against `*`;
- with TLS it would open port 443 too: only the port it was given.

While its folder has a file `refused-statements`, it refuses the PartiQL that matches the regular expression in that file.
It writes each pair of principal and action to its log, once, and whether it was allowed. A refusal also names its resource.
It leaves out the refused calls of a deleted function. It listens where BIND_HOST and GATEWAY_PORT say.
"""

import json
import os
import re
import runpy

from ministack import app
from ministack.core import iam_actions, iam_evaluator
from ministack.services import dynamodb, lambda_svc, sts
from ministack.services.cloudformation import provisioners

runpy.run_path(os.path.join(os.path.dirname(__file__), "../../../../examples/emulator.py"))

as_it_was = {
    "enforce": iam_evaluator.enforce,
    "action": iam_actions.extract_iam_action,
    "resource": iam_actions.extract_resource_arn,
    "checks": iam_actions.dynamodb_transaction_checks,
    "parse": dynamodb._parse_partiql,
}

STATEMENT = re.compile(r'\s*(SELECT|INSERT|UPDATE|DELETE)\b[^"]*"([^"]+)"(?:\s*\.\s*"([^"]+)")?', re.IGNORECASE)


seen = set()
deleted_functions = set()


def delete_function(name, props):
    deleted_functions.add(name)
    provisioners._lambda_delete(name, props)


def is_deleted_function(principal):
    """A function's role session has the function's name. A later stack may use that name again."""
    name = str(principal).rsplit("/", 1)[-1]
    return name in deleted_functions and name not in lambda_svc._functions


def enforce(access_key, action, *request, **more):
    refusal = as_it_was["enforce"](access_key, action, *request, **more)
    principal = (sts._sessions.get(access_key) or {}).get("Arn", access_key)
    # An invocation keeps running when its stack is deleted, so its last calls are refused.
    if refusal and is_deleted_function(principal):
        return refusal
    line = f"IAM {'refused' if refusal else 'allowed'} {action} {principal}"
    if refusal:
        line += f" {more.get('resource_arn', '*')}"
    if line not in seen:
        seen.add(line)
        print(line, flush=True)
    return refusal


def iam_action(service, method, *request):
    action = as_it_was["action"](service, method, *request)
    if action == "lambda:PutFunctionConcurrency" and method == "GET":
        return "lambda:GetFunctionConcurrency"
    return action.removesuffix("Batch") if service in ("sqs", "sns") and action else action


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
dynamodb._parse_partiql = parse_statement
provisioners._RESOURCE_HANDLERS["AWS::Lambda::Function"]["delete"] = delete_function
app._port_is_bindable = lambda host, port: False

if __name__ == "__main__":
    app.main()
