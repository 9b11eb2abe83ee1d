name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      stages: ${{ steps.list.outputs.stages }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        run: echo "stages=$(.ci/extended --list | jq -Rnc '[inputs]')" >>"$GITHUB_OUTPUT"

  # One job per stage: together, the stages exceed GitHub's limit of six hours for a job.
  extended:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.list.outputs.stages) }}
    uses: ./.github/workflows/run-script.yml
    with:
      script: .ci/extended
      stage: ${{ matrix.stage }}
      timeout-minutes: 340
      # These stages judge speed, and a hosted runner shares its CPUs.
      may-fail: ${{ matrix.stage == 'lock_latency' || matrix.stage == 'scaling' }}
