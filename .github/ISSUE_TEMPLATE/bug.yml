name: Something does not work
description: An event is lost, late, doubled or out of order, or something fails
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        Is it a security problem? Do not report it here: use **Report a vulnerability** in the Security tab.
        Did an alarm go off? The runbook may help you faster: `docs/operate/runbook.md`.
  - type: textarea
    id: what
    attributes:
      label: What happened, and what did you expect?
      description: Add the shortest code that shows it, if you can. Leave out customer data.
    validations:
      required: true
  - type: textarea
    id: doctor
    attributes:
      label: Output of `npx dynamodb-outbox doctor`
      description: Only for a deployed outbox. It contains names of your tables, queues and functions. Change them if they are secret.
      render: text
  - type: textarea
    id: status
    attributes:
      label: Output of `npx dynamodb-outbox status`
      render: text
  - type: input
    id: versions
    attributes:
      label: Versions
      description: Of dynamodb-outbox and Node.js, and of aws-cdk-lib if you use the constructs
      placeholder: dynamodb-outbox 0.20.0, Node.js 26.15.1, aws-cdk-lib 2.280.0
    validations:
      required: true
  - type: textarea
    id: log
    attributes:
      label: Error message or log lines
      render: text
