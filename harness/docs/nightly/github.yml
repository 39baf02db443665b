# Nightly Splitbrain runs on GitHub Actions. Copy this file to .github/workflows/ in your repository.
#
# The repository must contain:
# - Splitbrain as a git submodule in the folder `splitbrain`.
# - The file baseline.toml, which lists the known anomalies. These anomalies do not fail the job.
#   `splitbrain baseline add RUN` adds the anomalies of a run. An empty file is valid.
name: splitbrain
on:
  schedule:
    - cron: "0 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          submodules: true
      # By default, Ubuntu forbids user namespaces without root. The local environment needs user namespaces.
      - name: Allow user namespaces
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - name: Install etcd
        run: |
          sudo apt-get update
          sudo apt-get install -y --no-install-recommends etcd-server
      - name: Build Splitbrain
        run: cargo install --locked --path splitbrain/harness/cli
      - name: Run the matrix
        run: >-
          splitbrain matrix --systems etcd,etcd-election --seeds 3 --time-limit 2m
          --baseline baseline.toml --summary "$GITHUB_STEP_SUMMARY"
      # The folders `hosts` contain the disks of the hosts. Each `latest` is a symbolic link to another folder of the
      # store, so its files would be uploaded twice.
      - name: Remove disks and links from the store
        if: always()
        run: test ! -d store || find store \( -name hosts -o -name latest \) -prune -exec rm -rf {} +
      - name: Upload the store
        if: always()
        uses: actions/upload-artifact@v4
        with:
          name: splitbrain-store
          path: store
          retention-days: 14
