"""Starts MiniStack 1.6.4, an emulator of AWS, on 127.0.0.1. Run it in your project: see docs/guides/without-cdk.md.

It prints the variables that another shell needs, and runs until Ctrl-C. GATEWAY_PORT sets another port than 4566.

It corrects where MiniStack differs from AWS in what this package needs:

- `DescribeEventBus` also takes the ARN of a bus;
- the PartiQL condition `pk = ? AND sk = ? AND (a IS MISSING OR a = ?)` names one item;
- a new table gets its time to live and its point-in-time recovery, and an update of a `GlobalTable` keeps the table;
- a topic with `FifoTopic` is a FIFO topic;
- a function finds the AWS SDK, which Lambda's runtime includes;
- the name of a nested stack ends in upper-case letters and digits;
- in an update of a nested stack, an unchanged resource keeps its attributes, such as its ARN;
- an update of a function lets its running invocations finish. A killed batch could stay invisible for 30 minutes;
- CloudFormation takes an alarm with metric math. The alarm is stored, and never evaluated.
"""

import inspect
import os
import socket
import tempfile
import threading
import time

if __name__ == "__main__":
    # MiniStack reads its settings when it is imported.
    state = tempfile.TemporaryDirectory(prefix="emulator-")
    modules = os.path.abspath("node_modules")
    os.environ.setdefault("GATEWAY_PORT", "4566")
    client = {
        "AWS_ENDPOINT_URL": f"http://127.0.0.1:{os.environ['GATEWAY_PORT']}",
        "AWS_ACCESS_KEY_ID": "test",
        "AWS_SECRET_ACCESS_KEY": "test",
        "AWS_REGION": "eu-central-1",
        "AWS_DEFAULT_REGION": "eu-central-1",
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    # Neither the emulator nor its functions may reach your account.
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        del os.environ[name]
    os.environ.update(
        client,
        BIND_HOST="127.0.0.1",
        MINISTACK_HOST="127.0.0.1",
        MINISTACK_REGION=client["AWS_REGION"],
        STATE_DIR=state.name,
        IOT_MTLS_ENABLED="0",
        SFTP_ENABLED="0",
        LOG_LEVEL="ERROR",
        # Functions run on the Node.js of your project, and find its AWS SDK.
        LAMBDA_EXECUTOR="local",
        PATH=os.pathsep.join([os.path.join(modules, ".bin"), os.environ["PATH"]]),
        NODE_PATH=modules,
    )

from ministack import app
from ministack.core import lambda_runtime
from ministack.services import dynamodb, eventbridge, lambda_svc, sns
from ministack.services.cloudformation import _stacks, provisioners

LONGEST_INVOCATION_SECONDS = 900

original = {
    "bus": eventbridge._describe_event_bus,
    "conditions": dynamodb._pq_conditions,
    "table": provisioners._ddb_create,
    "global table": provisioners._ddb_global_table_create,
    "alarm": provisioners._cw_metric_alarm_record,
    "update": provisioners._update_resource,
}


def describe_event_bus(request):
    return original["bus"]({**request, "Name": request.get("Name", "default").split("event-bus/")[-1]})


def conditions(where):
    if where is not None and where[0] == "and":
        return conditions(where[1]) + conditions(where[2])
    return original["conditions"](where)


def create_table(logical_id, props, stack_name):
    name, attributes = original["table"](logical_id, props, stack_name)
    if "TimeToLiveSpecification" in props:
        dynamodb._update_ttl({"TableName": name, "TimeToLiveSpecification": props["TimeToLiveSpecification"]})
    if "PointInTimeRecoverySpecification" in props:
        recovery = props["PointInTimeRecoverySpecification"]
        dynamodb._update_continuous_backups({"TableName": name, "PointInTimeRecoverySpecification": recovery})
    return name, attributes


def create_global_table(logical_id, props, stack_name):
    replica = props["Replicas"][0]
    recovery = {key: value for key, value in replica.items() if key == "PointInTimeRecoverySpecification"}
    return original["global table"](logical_id, {**props, **recovery}, stack_name)


def create_topic(logical_id, props, stack_name):
    arn, attributes = provisioners._sns_create(logical_id, props, stack_name)
    for name in ("FifoTopic", "ContentBasedDeduplication"):
        if name in props:
            sns._topics[arn]["attributes"][name] = str(props[name]).lower()
    return arn, attributes


def alarm_record(name, props):
    if not props.get("Metrics"):
        return original["alarm"](name, props)
    record = original["alarm"](name, {**props, "Metrics": None, "MetricName": "math", "Namespace": "math"})
    return {**record, "MetricName": "", "Namespace": "", "Metrics": props["Metrics"]}


def update_resource(kind, physical_id, old_props, new_props, stack_name, logical_id=None, old_attrs=None):
    if old_attrs is None:
        old_attrs = _stacks.get(stack_name, {}).get("_resources", {}).get(logical_id, {}).get("Attributes")
    return original["update"](kind, physical_id, old_props, new_props, stack_name, logical_id, old_attrs)


def retire_workers(name, **scope):
    """Gives the function's later invocations new processes, and ends each old process when it is idle.

    It also runs after a deletion or an exception. It ignores the version and Region in `scope`, which only costs cold starts.
    """
    with lambda_runtime._lock:
        keys = [key for key in lambda_runtime._workers if key.split(":")[-2] == name]
        retired = [worker for key in keys for worker in lambda_runtime._workers.pop(key)]
    for worker in retired:
        threading.Thread(target=kill_when_idle, args=(worker,), daemon=True).start()


def kill_when_idle(worker):
    # MiniStack never releases a worker whose invocation has raised an exception.
    end = time.monotonic() + LONGEST_INVOCATION_SECONDS
    while worker.in_use and time.monotonic() < end:
        time.sleep(0.1)
    worker.kill()


eventbridge._describe_event_bus = describe_event_bus
dynamodb._pq_conditions = conditions
lambda_svc.invalidate_worker = retire_workers
lambda_runtime._HOST_PROCESS_ENV += ("HOME", "NODE_PATH", "AWS_EC2_METADATA_DISABLED")
provisioners._RESOURCE_HANDLERS["AWS::DynamoDB::GlobalTable"].update(
    create=create_global_table, update=provisioners._ddb_update, update_with_logical_id=True
)
provisioners._ddb_create = create_table
provisioners._RESOURCE_HANDLERS["AWS::DynamoDB::Table"]["create"] = create_table
provisioners._RESOURCE_HANDLERS["AWS::SNS::Topic"]["create"] = create_topic
provisioners._cw_metric_alarm_record = alarm_record
provisioners._update_resource = update_resource
# The name is chosen in the middle of this function, so a wrapper cannot change it.
deploy_nested = inspect.getsource(provisioners._cfn_nested_stack_deploy)
exec(deploy_nested.replace("new_uuid()[:12]", "new_uuid()[-12:].upper()"), vars(provisioners))


def print_when_ready():
    while True:
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", int(os.environ["GATEWAY_PORT"]))) == 0:
                break
        time.sleep(0.2)
    lines = [f"export {name}={value}" for name, value in client.items()]
    print("unset AWS_PROFILE AWS_SESSION_TOKEN", *lines, sep="\n", flush=True)


if __name__ == "__main__":
    threading.Thread(target=print_when_ready, daemon=True).start()
    app.main()
