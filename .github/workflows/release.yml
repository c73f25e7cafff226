# Publishes a version when its tag (v0.6.0) is pushed. The scripts in packaging/ do the work, and
# tests/external/packaging runs them.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write # the release
  packages: write # the image

jobs:
  release:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the tests build earlier releases
      - name: Name the image
        run: echo "IMAGE=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/namesrv" >>"$GITHUB_ENV" # registries allow no capital letters
      - name: Test
        run: |
          grep -x "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml # the version that the server reports
          grep -Fx "## ${GITHUB_REF_NAME#v}" CHANGELOG.md # the notes
          sudo --preserve-env env "PATH=$PATH" .ci/run --all
          # The next steps run without root and write to the same folders.
          sudo chown -R "$UID" . ~
      - name: Licences and known vulnerabilities
        run: cargo install --locked cargo-deny && cargo deny --locked check
      - name: Build
        run: |
          pip install cargo-zigbuild==0.24.1 ziglang==0.17.1
          rustup target add aarch64-unknown-linux-gnu
          rustup component add llvm-tools # for profile-guided optimization
          packaging/build amd64 arm64
      - name: Packages, manifests, bill of materials, notes and signed checksums
        run: |
          install -m 600 /dev/null signing-key
          printenv SIGNING_KEY >signing-key
          SIGNING_KEY=signing-key packaging/release "${GITHUB_REF_NAME#v}" target/dist
          rm signing-key
        env:
          SIGNING_KEY: ${{ secrets.SIGNING_KEY }}
          SOURCE_URL: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.ref_name }}
      - uses: docker/setup-qemu-action@v3 # for the image of the other architecture
      - name: Image
        run: |
          podman login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          for arch in amd64 arm64; do
            podman build --platform "linux/$arch" --build-arg "binary=target/dist/namesrv-$arch" --format docker \
              --build-arg "loadgen=target/dist/namesrv-loadgen-$arch" \
              --manifest "$IMAGE:${GITHUB_REF_NAME#v}" --file packaging/Containerfile .
          done
          podman manifest push --all "$IMAGE:${GITHUB_REF_NAME#v}"
        env:
          TOKEN: ${{ github.token }}
      - name: Publish
        run: |
          cd target/dist
          gh release create "$GITHUB_REF_NAME" --notes-file notes.md ./*"${GITHUB_REF_NAME#v}"* SHA256SUMS*
        env:
          GH_TOKEN: ${{ github.token }}
