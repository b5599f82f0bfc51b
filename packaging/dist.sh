#!/usr/bin/env bash
# Builds all packages in dist/ from one build. `dist.sh image` builds only the container image's input, for the host architecture.
# LEVEL=1 compresses quickly, for tests.
set -euo pipefail
cd "$(dirname "$0")/.."
out=dist
mkdir -p "$out"
if [ $# -eq 0 ]; then rm -rf "$out"/quorate*; fi

# `npm pack` includes package.json unchanged, so the package is unpacked, edited and packed again.
rm -rf "$out/npm"
mkdir "$out/npm"
tar -xzf "$out/npm/$(npm pack --silent --pack-destination "$out/npm" | tail -n 1)" -C "$out/npm"
node packaging/manifest.ts "$out/npm/package"
package=$out/$(npm pack --silent --pack-destination "$out" "./$out/npm/package" | tail -n 1)
rm -r "$out/npm"
name=$(basename "$package" .tgz)

if [ "${1:-}" = image ]; then
  arch=$(dpkg --print-architecture 2>/dev/null || uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')
  packaging/archive.sh "$package" "$arch" "$out"
  rm -rf "$out/image"
  mkdir "$out/image"
  mv "$out/$name-linux-$arch" "$out/image/quorate"
  cp packaging/quorate-without-shell "$out/image/quorate/bin/quorate"
  # Node.js needs libatomic, which the base image lacks. This machine has it, because it runs the same Node.js.
  cp "$(ldd "$out/image/quorate/lib/node" | awk '$1 == "libatomic.so.1" { print $3 }')" "$out/image/libatomic.so.1"
  exit
fi

# Keep the output reproducible: sorted names, a fixed timestamp, and no owner.
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct 2>/dev/null || echo 0)
export SOURCE_DATE_EPOCH
compress_folder() {
  tar --sort=name --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX --mtime="@$SOURCE_DATE_EPOCH" -C "$out" -c "$1" |
    gzip -"${LEVEL:-9}" --no-name >"$out/$1.tar.gz"
}

# The manual on its own, for a web server that stays up while the cluster is down.
manual=quorate-manual-${name#quorate-}
cp -r lib/manual "$out/$manual"
compress_folder "$manual"
rm -r "${out:?}/$manual"

for arch in amd64 arm64; do
  packaging/archive.sh "$package" "$arch" "$out"
  compress_folder "$name-linux-$arch"
  packaging/deb.sh "$out/$name-linux-$arch" "$arch" "$out"
  rm -r "$out/$name-linux-$arch"
done
packaging/chart.sh "$out"
(cd "$out" && sha256sum -- *.tgz *.tar.gz *.deb >SHA256SUMS)
ls -l "$out"
