#!/usr/bin/env bash
# deb.sh ARCHIVE_FOLDER amd64|arm64 OUT: builds the Debian package from an unpacked archive. It runs on any architecture.
# For tests, LEVEL=1 compresses quickly, and VERSION overrides the version in package.json.
set -euo pipefail
program=$1 arch=$2 out=$3
here=$(dirname "$(readlink -f "$0")")
version=${VERSION:-$(sed -nE 's/^  "version": "(.*)",$/\1/p' "$program/package.json")}
# Debian sorts 0.3.0~dev before 0.3.0.
version=${version/-/\~}
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-0}

root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
chmod 755 "$root"
mkdir -p "$root"/{DEBIAN,usr/bin,usr/lib/quorate,usr/lib/systemd/system,usr/share/doc/quorate}
cp -r "$program"/{bin,lib,package.json} "$root/usr/lib/quorate"
rm -f "$root"/usr/lib/quorate/lib/native/*-musl.node
ln -s ../lib/quorate/bin/quorate "$root/usr/bin/quorate"
# The program refers to docs/ next to lib/, and those pages link to each other and to files in cluster/.
cp -r "$program"/{README.md,CHANGELOG.md,SECURITY.md,docs,cluster} "$root/usr/share/doc/quorate"
ln -s ../../share/doc/quorate/docs "$root/usr/lib/quorate/docs"
ln -s ../../../lib/quorate/lib/manual "$root/usr/share/doc/quorate/html"
cat "$program"/{LICENSE,lib/node-LICENSE.txt,lib/duckdb/LICENSE,lib/THIRD-PARTY.txt} >"$root/usr/share/doc/quorate/copyright"

cp "$here"/debian/{quorate,backup}.env "$root/usr/lib/quorate"
# Derive the unit from the template in cluster/systemd, for a single node with a permanent user.
sed -e '/^#.*@/d; /^# docs/d' \
  -e 's|^Description=.*|Description=Quorate, a trace store for OpenTelemetry|' \
  -e 's|^EnvironmentFile=.*|EnvironmentFile=/etc/quorate/quorate.env|' \
  -e 's|^ExecStart=.*|ExecStart=/usr/bin/quorate start --data %S/quorate/node|' \
  -e 's|^DynamicUser=yes|User=quorate|' \
  -e 's|%i|node|g; s|quorate/ID|quorate/node|' \
  "$program/cluster/systemd/quorate@.service" >"$root/usr/lib/systemd/system/quorate.service"
# The package has only one backup service, so its metrics can have a default port.
sed -e '/^#.*@/d; /^StateDirectory/d; s|[ -]%i||; s|/opt/quorate/bin|/usr/bin|; s|^DynamicUser=yes|User=quorate|' \
  -e '/^Environment=QUORATE_EVERY=/a Environment=QUORATE_METRICS=127.0.0.1:4320' \
  "$program/cluster/systemd/quorate-backup@.service" >"$root/usr/lib/systemd/system/quorate-backup.service"

install -m 755 "$here"/debian/{postinst,prerm,postrm} "$root/DEBIAN"
cat >"$root/DEBIAN/control" <<END
Package: quorate
Version: $version
Architecture: $arch
Maintainer: The Quorate developers <quorate@example.org>
Section: database
Priority: optional
Installed-Size: $(du -sk "$root" | cut -f1)
Depends: libc6 (>= 2.28), libstdc++6 (>= 8), libatomic1, passwd
Description: consistent trace store for OpenTelemetry, replicated with Raft
 Three to five nodes commit every export through Raft before acknowledging it.
 Traces can be searched in a web UI, or with Jaeger, Tempo and Zipkin clients.
END
chmod -R u=rwX,go=rX "$root/usr"
find "$root" -newermt "@$SOURCE_DATE_EPOCH" -print0 | xargs -0r touch --no-dereference --date="@$SOURCE_DATE_EPOCH"
dpkg-deb --root-owner-group -z"${LEVEL:-6}" --build "$root" "$out/quorate_${version}_$arch.deb"
