# Publishes a version: push the tag v1.2.3. "Release" in CONTRIBUTING.md says what to do before that.
#
# The owner of the repository sets this up once ("Before the first release" in CONTRIBUTING.md):
# - `repository` in package.json, with `npm run first-release`
# - on npmjs.com: this workflow, release.yml, as the trusted publisher of the package, with the environment `npm`
# - on GitHub: the environment `npm`
# No token and no secret is needed.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  notes:
    name: Tag, package.json and changelog agree
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: node .github/release-notes.mjs "$GITHUB_REF_NAME" > notes.md
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: notes
          path: notes.md

  checks:
    name: Checks
    needs: notes
    uses: ./.github/workflows/ci.yml

  # Installs nothing, so that no dependency runs where the package can be published.
  publish:
    name: Publish to npm
    needs: checks
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    environment: npm
    permissions:
      # npm accepts this workflow's identity instead of a token, and signs the provenance with it.
      id-token: write
    steps:
      # Trusted publishing needs npm 11.5.1 or newer: Node 26 has it.
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 26
          package-manager-cache: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: package
      - run: npm publish ./dynamodb-outbox-*.tgz --provenance --access public

  github-release:
    name: Create the GitHub release
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: notes
      - run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag --notes-file notes.md
        env:
          GH_TOKEN: ${{ github.token }}
