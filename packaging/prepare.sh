#!/bin/sh
# npm runs this after `npm ci`, and before it packs: for `npm pack`, and for a project that installs Quorate from a git URL.
set -e
# Under make, the Makefile controls the build.
if [ -n "${BUILT_BY_MAKE:-}" ]; then exit 0; fi
# For a git URL, npm also runs this while it installs the tools into a clone. Build only later, when it packs the clone.
if [ -n "${_PACOTE_NO_PREPARE_:-}" ] && [ -z "${npm_package_resolved:-}" ]; then exit 0; fi
if [ ! -d node_modules/vite ]; then
  echo 'Quorate was not built because its build dependencies are not installed. Run `make install`, or use a package (docs/install.md).' >&2
  exit 0
fi
for step in build:ui build:manual build:wasm build; do npm run --silent "$step"; done
