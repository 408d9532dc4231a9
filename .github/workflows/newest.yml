# Tries the newest versions of the packages that users install beside this one. Pull requests use those of test/support/pinned.ts.
name: Newest versions

on:
  schedule:
    - cron: "17 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  newest:
    name: ${{ matrix.job }}
    strategy:
      fail-fast: false
      matrix:
        job: [fit, install, examples, deploy]
    runs-on: ubuntu-latest
    timeout-minutes: 60
    env:
      NEWEST: "1"
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          fetch-depth: 0 # the tests of upgrades run released commits
      - run: bash .ci/run ${{ matrix.job }}
