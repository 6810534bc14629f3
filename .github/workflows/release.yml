name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: "1.26" # the version that CI tests; go.mod would select its first patch
          check-latest: true
          cache: false
      - uses: actions/setup-python@v5
        with:
          python-version: "3.12"
      - name: Check that the source has the tag's version
        run: |
          grep -Fx "const Release = \"${GITHUB_REF_NAME#v}\"" release.go
          go test -run '^TestOneVersionNumber$' ./cmd/tidemill
      - run: make wheels
      - name: Train a model with the wheel, outside the checkout
        run: |
          python -m venv "$RUNNER_TEMP/venv"
          "$RUNNER_TEMP/venv/bin/pip" install --quiet dist/*manylinux*x86_64*.whl
          cp examples/clicks/clicks.csv "$RUNNER_TEMP"
          cd "$RUNNER_TEMP"
          venv/bin/tidemill learn clicks.csv --label clicked --exit
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: dist

  # The images are pushed if the repository has the variable IMAGE_REPOSITORY, and the secrets REGISTRY_USER and REGISTRY_PASSWORD.
  images:
    needs: build
    runs-on: ubuntu-latest
    timeout-minutes: 90
    env:
      REPOSITORY: ${{ vars.IMAGE_REPOSITORY || 'tidemill' }}
    steps:
      - name: Name the image by the version, as the Helm chart expects
        run: echo "IMAGE=$REPOSITORY:${GITHUB_REF_NAME#v}" >>"$GITHUB_ENV"
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Make room for NVIDIA's libraries
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - name: Build the images
        run: |
          docker build -f deploy/Dockerfile -t "$IMAGE" .
          for target in keras keras-cuda; do
            docker build -f deploy/Dockerfile -t "$IMAGE-$target" --target "$target" .
          done
      - name: Run the first example of the Keras page in both Keras images
        run: |
          awk '/^```python/ { inside = 1; next } inside && /^```/ { exit } inside' docs/guide/keras.md >"$RUNNER_TEMP/example.py"
          for target in keras keras-cuda; do
            docker run -i --read-only --tmpfs /tmp -w /tmp -v "$PWD/examples:/tmp/examples:ro" --entrypoint python "$IMAGE-$target" <"$RUNNER_TEMP/example.py"
          done
      - name: Push the images
        if: vars.IMAGE_REPOSITORY
        run: |
          docker login "${IMAGE%%/*}" --username "$REGISTRY_USER" --password-stdin <<<"$REGISTRY_PASSWORD"
          for variant in "" -keras -keras-cuda; do
            docker push "$IMAGE$variant"
          done
        env:
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}

  publish:
    needs: [build, images]
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: dist
          path: dist
      - run: gh release create "$GITHUB_REF_NAME" dist/* --repo "$GITHUB_REPOSITORY" --verify-tag --notes "CHANGELOG.md lists the changes."
        env:
          GH_TOKEN: ${{ github.token }}
