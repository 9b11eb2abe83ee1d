name: Gate

on:
  push:
    branches: ["**"]
  pull_request:
  # The release workflow runs the gate on a tag.
  workflow_call:

permissions:
  contents: read

jobs:
  gate:
    uses: ./.github/workflows/run-script.yml
    with:
      script: .ci/run
      timeout-minutes: 90
