# Runs `.ci/run` for each push, and all tests each night. Checked with actionlint; it has not run on GitHub.
name: Test
on:
  push:
  schedule:
    - cron: "17 2 * * *"
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup default 1.95
      # Some clients of the tests come from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
      # The tests need root, and root needs the runner's Rust.
      - if: github.event_name == 'push'
        run: sudo --preserve-env=HOME env "PATH=$PATH" .ci/run
      # Without CI=true: Ubuntu lacks Debian's old packages of Docker and Prometheus, so the summary counts their tests as skipped.
      - if: github.event_name == 'schedule'
        run: sudo --preserve-env=HOME env "PATH=$PATH" NETD_TEST_SLOWNESS=2 cargo xtask test --all
      # The names of tests have colons, which an artifact must not have.
      - if: failure()
        run: sudo tar --create --gzip --file test-logs.tar.gz --ignore-failed-read target/test-logs
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: test-logs
          path: test-logs.tar.gz
