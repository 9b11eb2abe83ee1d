name: Toolchains
description: Installs the compilers and runtimes that Baton requires, except Rust.

runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version: "1.27"
        cache: false
    - uses: actions/setup-node@v5
      with:
        node-version: 26
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: 25
    - uses: stCarolas/setup-maven@v5
      with:
        maven-version: 3.10.3
    # Debian 12 has no GCC 16, and the builds of actions/setup-python need a newer glibc.
    - id: conda
      uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
        environment-name: toolchains
        create-args: gcc=16 python=3.15 pip
    - run: echo "${{ steps.conda.outputs.environment-path }}/bin" >>"$GITHUB_PATH"
      shell: bash
