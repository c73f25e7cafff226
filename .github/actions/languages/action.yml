name: languages
description: Installs what the tests with real brokers and clients need, beside Rust.
runs:
  using: composite
  steps:
    - uses: actions/setup-java@v6
      with: { distribution: temurin, java-version: 25 }
    - uses: actions/setup-go@v7
      with: { go-version-file: tests/external/interop/go/go.mod, cache: false }
    - uses: actions/setup-node@v7
      with: { node-version: 26 }
    - uses: actions/setup-python@v7
      with: { python-version-file: .python-version }
    - name: Maven
      shell: bash
      env:
        VERSION: 3.10.3
      run: |
        curl -fsS "https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/$VERSION/apache-maven-$VERSION-bin.tar.gz" |
          tar -xz -C "$RUNNER_TEMP"
        echo "$RUNNER_TEMP/apache-maven-$VERSION/bin" >>"$GITHUB_PATH"
