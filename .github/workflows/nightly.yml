name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  extended:
    uses: ./.github/workflows/run-script.yml
    with:
      script: .ci/extended
      timeout-minutes: 340
