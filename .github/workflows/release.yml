# Builds the packages of a tag, and attaches them to a draft release. Checked with actionlint; it has not run on GitHub.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  package:
    runs-on: ubuntu-24.04
    strategy:
      matrix:
        arch: [amd64, arm64]
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup default 1.95
      - run: cargo xtask package --arch ${{ matrix.arch }}
      - name: The tag names the version
        run: test -e "target/package/netd_${GITHUB_REF_NAME#v}_${{ matrix.arch }}.deb"
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.arch }}
          path: target/package/netd_*
  release:
    needs: package
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - run: sha256sum netd_* >SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --repo "$GITHUB_REPOSITORY" --notes "See CHANGELOG.md." netd_* SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
