/**
 * The environment of all tests. A client that a test has not configured reaches a closed port of this machine, and never an
 * AWS account or the instance metadata service. `.ci/run` sets the same.
 */
export const NO_ACCOUNT = {
  AWS_ACCESS_KEY_ID: 'test',
  AWS_SECRET_ACCESS_KEY: 'test',
  AWS_REGION: 'us-east-1',
  AWS_ENDPOINT_URL: 'http://127.0.0.1:9',
  AWS_EC2_METADATA_DISABLED: 'true',
}
