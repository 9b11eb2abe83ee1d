name: Gate

on: [push, pull_request]

permissions:
  contents: read

jobs:
  gate:
    uses: ./.github/workflows/run-script.yml
    with:
      script: .ci/run
      timeout-minutes: 90
