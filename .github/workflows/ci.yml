name: ci
on:
  push:
  pull_request:
  schedule:
    - cron: "0 3 * * *"

jobs:
  all:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v6
        with: { go-version: "1.26" }
      # .ci/run installs Compose and cargo-deny with micromamba.
      - uses: mamba-org/setup-micromamba@v2
      # By default, Ubuntu forbids user namespaces without root. The local environment needs user namespaces.
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: sudo --preserve-env=PATH,HOME .ci/run
