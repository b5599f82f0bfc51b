#!/usr/bin/env bash
# chart.sh OUT: packages the Helm chart as OUT/quorate-chart-VERSION.tgz, with the version of package.json. It does not need Helm.
# Helm would name the file quorate-VERSION.tgz, which collides with the npm package.
set -euo pipefail
root=$(dirname "$(readlink -f "$0")")/..
out=$(readlink -f "$1")
version=$(sed -nE 's/^  "version": "(.*)",$/\1/p' "$root/package.json")
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT

# Replace symbolic links with the files that they point to.
cp -rL "$root/cluster/chart" "$folder/quorate"
rm "$folder/quorate/.npmignore"
sed -i -E "/^#/d; s/^version: .*/version: $version\nappVersion: $version/" "$folder/quorate/Chart.yaml"
cp "$root/LICENSE" "$folder/quorate/"
# Keep the output reproducible.
tar --create --directory="$folder" --sort=name --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX \
  --mtime="@${SOURCE_DATE_EPOCH:-0}" quorate | gzip -9n >"$out/quorate-chart-$version.tgz"
