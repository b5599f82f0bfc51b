#!/bin/sh
# npm runs this as `postprepare` after `npm ci`, and in its clone of a git URL, and as `prepack` for `npm pack`. It is not
# the `prepare` script, because npm warns about that script in a package that is installed from a file.
set -e
# Under make, the Makefile controls the build.
if [ -n "${BUILT_BY_MAKE:-}" ]; then exit 0; fi
if [ ! -d node_modules/vite ]; then
  echo 'Quorate was not built because its build dependencies are not installed. Run `make install`, or use a package (docs/install.md).' >&2
  exit 0
fi
for step in build:ui build:manual build:wasm build; do npm run --silent "$step"; done
