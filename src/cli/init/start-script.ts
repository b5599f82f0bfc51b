/** The script `start` in the directory of each host. It reads everything that differs from the files beside it. */
import { installDirectory } from './deployment.ts';

export const startScript = `#!/bin/sh
# Starts the Quorate node whose settings are in this directory, and its backup if there is a backup.env.
set -eu
usage() {
  cat >&2 <<END
Usage: $0 systemd|docker|node|backup
  systemd  installs the settings in ${installDirectory}, and enables the services of the Debian package
  docker   installs the settings in ${installDirectory}, and runs containers of the image \\$IMAGE (default: quorate)
  node     runs the node in the foreground with the program \\$QUORATE (default: quorate), and keeps its data here
  backup   runs the backup in the foreground
END
  exit 2
}
fail() { echo "$*" >&2; exit 1; }

here=$(cd "$(dirname "$0")" && pwd)
etc=${installDirectory}
read_file() { tr -d '\\r' <"$here/$1"; }
read_setting() { if [ -e "$here/$1" ]; then read_file "$1" | sed -n "s/^QUORATE_$2=//p" | tail -n 1; fi; }
archive=$(read_setting quorate.env ARCHIVE)
backup=$(read_setting backup.env TO)

run_here() {
  [ -e "$here/$1" ] || fail "$here has no $1: this host does not run the $2."
  while read -r line; do
    name=\${line%%=*} value=\${line#*=}
    case $line in '' | '#'*) continue ;; esac
    case $value in "$etc"/*) value=$here\${value#"$etc"} ;; esac
    export "$name=$value"
  done <<END
$(read_file "$1")
END
  shift
  exec \${QUORATE:-quorate} "$@"
}

# Only root can write the files. Only the service, whose user and group are $1 and $2, can also read the secrets.
install_files() {
  [ "$(id -u)" = 0 ] || fail "This command writes to $etc: run it as root."
  files='quorate.env auth.json admin.token tls/ca.crt tls/tls.crt tls/tls.key'
  [ -z "$backup" ] || files="$files backup.env"
  for file in $files; do
    [ ! -e "$etc/$file" ] || cmp -s "$etc/$file" "$here/$file" || cmp -s "$etc/$file" "/usr/lib/quorate/$file" ||
      fail "$etc/$file already exists with other contents. Nothing was changed."
  done
  case $archive,$(read_setting quorate.env CLUSTER) in /*,*,*)
    [ -d "$archive" ] || fail "Mount the directory that all hosts share at $archive first. Nothing was changed." ;;
  esac
  for directory in $archive $backup; do
    case $directory in /*)
      [ -d "$directory" ] || install -d -m 700 -o "$1" -g "$2" "$directory"
      setpriv --reuid "$1" --regid "$2" --clear-groups test -w "$directory" ||
        fail "The service cannot write to $directory. Run: chown $1:$2 $directory" ;;
    esac
  done
  [ -d $etc ] || install -d -m 755 $etc
  install -d -m 750 -g "$2" $etc/tls
  for file in $files; do
    case $file in *.env) mode=600 ;; *) mode=640 ;; esac
    install -m $mode -g "$2" "$here/$file" "$etc/$file"
  done
}

# Lets the service $1 write to the directory $2.
allow_directory() {
  case $2 in /*)
    install -d -m 755 "/etc/systemd/system/$1.service.d"
    printf '[Unit]\\nRequiresMountsFor=%s\\n[Service]\\nReadWritePaths=%s\\n' "$2" "$2" |
      install -m 644 /dev/stdin "/etc/systemd/system/$1.service.d/init.conf" ;;
  esac
}

# Runs the container $1 with the settings $2, the directory $3 and the command $4, unless it exists.
run_container() {
  if docker container inspect "$1" >/dev/null 2>&1; then
    [ "$(docker inspect --format '{{.Config.Labels.quorate_init}}' "$1")" = "$4" ] ||
      fail "Another container is named $1."
    docker start "$1"
    return
  fi
  case $3 in /*) options=--volume=$3:$3 ;; *) options= ;; esac
  [ "$4" = start ] || options="$options --no-healthcheck --env=TMPDIR=/data"
  docker run --detach --name "$1" --label "quorate_init=$4" --network host --restart unless-stopped \\
    --stop-timeout 20 --read-only --cap-drop ALL --volume "$1:/data" --volume $etc:$etc:ro \\
    --env-file "$etc/$2" $options "\${IMAGE:-quorate}" "$4"
}

[ $# = 1 ] || usage
case $1 in
node) run_here quorate.env start --data "$here/data" ;;
backup) run_here backup.env backup ;;
systemd)
  [ -e /usr/lib/systemd/system/quorate.service ] || fail 'Install the Debian package of Quorate first.'
  install_files "$(id -u quorate)" "$(id -g quorate)"
  allow_directory quorate "$archive"
  allow_directory quorate-backup "$backup"
  systemctl daemon-reload
  systemctl enable --now quorate \${backup:+quorate-backup}
  ;;
docker)
  docker image inspect "\${IMAGE:-quorate}" >/dev/null
  install_files 65532 65532
  run_container quorate quorate.env "$archive" start
  [ -z "$backup" ] || run_container quorate-backup backup.env "$backup" backup
  ;;
*) usage ;;
esac
`;
