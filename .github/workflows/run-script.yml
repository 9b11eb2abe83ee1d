# Provides the toolchains and runs a script from .ci, which installs everything else.
name: Run a CI script

on:
  workflow_call:
    inputs:
      script:
        type: string
        required: true
      stage:
        type: string
        default: ""
      timeout-minutes:
        type: number
        required: true
      may-fail:
        type: boolean
        default: false

jobs:
  run:
    runs-on: ubuntu-24.04
    container:
      # The scripts use Debian 12's package names, and some tests expect its etcd 3.4.23.
      # The PGO profile matches only the compiler that recorded it.
      image: rust:1.100.1-bookworm
      # Fault injection needs namespaces, mounts and cgroups. The init process reaps the orphans of killed processes.
      options: --privileged --init --cgroupns=host --shm-size=8g
    env:
      CI: "true"
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The API checks and upgrade tests build earlier releases.
          persist-credentials: false
      # The checkout belongs to the runner's user, but the container runs as root.
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup component add clippy rustfmt
      - uses: ./.github/actions/toolchains
      - id: cache
        uses: actions/cache/restore@v5
        with:
          path: ~/.cache/baton-ci
          key: ${{ inputs.script }}-${{ inputs.stage }}-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: ${{ inputs.script }}-${{ inputs.stage }}-
      - id: script
        run: ${{ inputs.script }} ${{ inputs.stage }}
        # A timeout of the job would skip the next steps.
        timeout-minutes: ${{ inputs.timeout-minutes }}
        continue-on-error: ${{ inputs.may-fail }}
      # A run that has timed out on a cold cache must leave a warmer one for the next.
      - if: always() && steps.cache.outcome == 'success'
        uses: actions/cache/save@v5
        with:
          path: ~/.cache/baton-ci
          key: ${{ steps.cache.outputs.cache-primary-key }}
      - if: always() && steps.script.outcome == 'failure'
        uses: actions/upload-artifact@v6
        with:
          name: test-logs${{ inputs.stage && '-' }}${{ inputs.stage }}
          path: target/test-logs
          if-no-files-found: ignore
