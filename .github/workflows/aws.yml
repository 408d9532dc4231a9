# Deploys README's app and the sample to an AWS account, uses them there, and deletes them. Setup: docs/reliability.md.
name: AWS

on: workflow_dispatch

permissions:
  contents: read
  id-token: write

# The stacks have fixed names: one run at a time.
concurrency: aws

jobs:
  deploy:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          fetch-depth: 0 # the tests of upgrades run released commits
      - run: npm ci
      - uses: aws-actions/configure-aws-credentials@e6de054238d6b7531b4efff3b6587d9aade6a06c # v6.2.3
        id: credentials
        with:
          role-to-assume: ${{ vars.AWS_ROLE_ARN }}
          aws-region: ${{ vars.AWS_REGION }}
      - run: npm run test:deploy -- --target aws
        timeout-minutes: 40
      - name: Delete everything, also after a failed or canceled run
        if: always() && steps.credentials.outcome == 'success'
        timeout-minutes: 15
        run: |
          # A stack goes before the one whose exports it uses.
          for stack in OutboxSample Shop Upgraded BlueShop BlueShipping GreenShipping GreenShop; do
            # CloudFormation does not delete a stack while it updates it.
            until aws cloudformation delete-stack --stack-name $stack; do sleep 15; done
            aws cloudformation wait stack-delete-complete --stack-name $stack
          done
          # Lambda has created the log groups of README's functions, not the stack.
          for prefix in place-order Shop-; do
            aws logs describe-log-groups --log-group-name-prefix /aws/lambda/$prefix --query 'logGroups[].[logGroupName]' --output text |
              xargs -r -n 1 aws logs delete-log-group --log-group-name
          done
