# The CLI, the console and the Lambda functions bundle development dependencies, so users get their fixes only from a release.
version: 2
updates:
  - package-ecosystem: npm
    directories: [/, /.ci/site]
    schedule:
      interval: weekly
    # Leaves time for a compromised version to be withdrawn. Security updates do not wait.
    cooldown:
      default-days: 7
    # Keeps the wide ranges of the peer dependencies.
    versioning-strategy: increase-if-necessary
    groups:
      minor-and-patch:
        update-types: [minor, patch]
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    cooldown:
      default-days: 7
    groups:
      actions:
        patterns: ["*"]
