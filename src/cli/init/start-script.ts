/** The script `start` in the directory of each host. It reads everything that differs from the files beside it. */
import { toVariableName } from '../../config/settings.ts';
import { installDirectory } from './deployment.ts';
import { inputFileSettings } from './file-settings.ts';

export const startScript = `#!/bin/sh
# Starts the Quorate node or gateway whose settings are in this directory, and its backup if there is a backup.env.
set -eu
usage() {
  cat >&2 <<END
Usage: $0 systemd|docker [--update]
       $0 node|gateway|backup
  systemd   installs the files in ${installDirectory}, and enables the services of the Debian package
  docker    installs the files in ${installDirectory}, and runs containers of the image \\$IMAGE (default: quorate)
  --update  replaces the files and the image of this node, and restarts it once the cluster can spare it
  node      runs the node in the foreground with the program \\$QUORATE (default: quorate), and keeps its data here
  gateway   runs the gateway in the foreground
  backup    runs the backup in the foreground
END
  exit 2
}
fail() { echo "$*" >&2; exit 1; }
case $* in systemd | docker | node | gateway | backup | 'systemd --update' | 'docker --update') ;; *) usage ;; esac
mode=$1 update=\${2:-} etc=${installDirectory} image=\${IMAGE:-quorate}
here=$(cd "$(dirname "$0")" && pwd)

# Prints a file. Settings become plain NAME=VALUE lines, the only form that systemd, Docker and this script read alike.
read_file() {
  case $1 in
  *.env) LC_ALL=C sed -E -e "s/^$(printf '\\357\\273\\277')//; s/[[:space:]]+\\$//; s/^[[:space:]]*(export[[:space:]]+)?//; /^(#|\\$)/d" \\
    -e 's/[[:space:]]*=/=/; s/^([^=]*=)[[:space:]]+([^#[:space:]])/\\1\\2/' -e 't unquote' -e :unquote \\
    -e "s/^([^=]*=)(\\"([^\\"]*)\\"|'([^']*)')([[:space:]]+#.*)?\\$/\\\\1\\\\3\\\\4/; t" -e 's/[[:space:]]+#.*//' "$1" ;;
  *) cat "$1" ;;
  esac
}
read_setting() { if [ -e "$1" ]; then read_file "$1" | sed -n "s/^QUORATE_$2=//p" | tail -n 1; fi; }
for file in "$here"/*.env; do
  if read_file "$file" | grep -aqvE '^[A-Za-z_][A-Za-z0-9_]*='; then
    fail "$file must be UTF-8 text in which each line is NAME=VALUE or a comment."
  fi
done
archive=$(read_setting "$here/quorate.env" ARCHIVE)
backup=$(read_setting "$here/backup.env" TO)
case $(read_setting "$here/quorate.env" CLUSTER) in *,*) has_peers=yes ;; *) has_peers= ;; esac
if [ -e "$here/gateway.token" ]; then role=gateway command=gateway token=gateway.token; else role=node command=start token=admin.token; fi
case $mode in node | gateway) [ "$mode" = $role ] || fail "$here has the settings of a $role. Run: $0 $role" ;; esac

run_here() {
  [ -e "$here/$1" ] || fail "$here has no $1: this host does not run the $mode."
  while read -r line; do
    value=\${line#*=}
    case $value in "$etc"/*) value=$here\${value#"$etc"} ;; esac
    export "\${line%%=*}=$value"
  done <<END
$(read_file "$here/$1")
END
  shift
  if [ "\${QUORATE:-}" = 'npx quorate' ]; then exec npx quorate "$@"; fi
  exec "\${QUORATE:-quorate}" "$@"
}

# Prints NAME=PATH for each setting in the file $1 that names a file to read, or anything in $etc.
list_paths() {
  case $1 in
  *.env) read_file "$1" | grep -aE "^(${inputFileSettings.map(toVariableName).join('|')})=.|^[^=]*=$etc/" ;;
  *) tr '\\r\\n' '  ' <"$1" | grep -aoE '"(${inputFileSettings.join('|')}|[a-zA-Z]+File)"[[:space:]]*:[[:space:]]*"[^"]+"' |
    sed -E 's/^"([^"]*)"[^"]*"(.*)"$/\\1=\\2/' ;;
  esac
}

# Adds the file $1 to $files, unless it is there already.
add_file() {
  case $1 in *[!A-Za-z0-9_./@+=-]*) fail "$here/$1 has a special character in its name. Nothing was changed." ;; esac
  case " $files " in *" $1 "*) ;; *) files="$files $1" ;; esac
}

# Adds everything that the settings in the file $1 name to $files. Fails if the service, whose user and group are $2 and
# $3, would not find one of them.
add_named_files() {
  while IFS== read -r name path; do
    relative=\${path#"$etc"/}
    case $mode:$name:$path in
    *::) continue ;;
    *:QUORATE_AUDIT:*) fail "$name is $path, but the service cannot write to $etc. Nothing was changed." ;;
    *:*/../*) fail "$name is $path, which must not contain '..'. Nothing was changed." ;;
    *:*:"$etc"/*) ;;
    docker:* | *:*:[!/]* | *:/home/* | *:/root/* | *:/run/user/* | *:/tmp/* | *:/var/tmp/*)
      fail "$name is $path, which the service cannot see. Move it to $here, and name it $etc/\${path##*/}. Nothing was changed." ;;
    *)
      if [ ! -e "$path" ]; then
        # systemd may provide it to the running service, as it does with credentials.
        echo "Warning: $name is $path, which does not exist." >&2
      elif ! setpriv --reuid "$2" --regid "$3" --clear-groups test -r "$path"; then
        fail "$name is $path, which the service cannot read. Nothing was changed."
      fi
      continue ;;
    esac
    if [ ! -e "$here/$relative" ]; then
      [ -e "$path" ] || fail "$name is $path, but $here/$relative does not exist. Nothing was changed."
      continue
    fi
    while read -r file; do
      [ -z "$file" ] || add_file "\${file#./}"
    done <<END
$(cd "$here" && find -L "./\${relative%/}" -type f)
END
    case $name in QUORATE_CONFIG | QUORATE_OIDC | oidc) add_named_files "$here/$relative" "$2" "$3" ;; esac
  done <<END
$(list_paths "$1")
END
}

# Sets $files. Fails unless they can be installed for a service whose user and group are $1 and $2.
check_installation() {
  [ "$(id -u)" = 0 ] || fail "This command writes to $etc: run it as root."
  files="$token auth.json tls/ca.crt tls/tls.crt tls/tls.key"
  for settings in quorate.env \${backup:+backup.env}; do
    add_file "$settings"
    add_named_files "$here/$settings" "$1" "$2"
  done
  is_same_node=
  if cmp -s $etc/$token "$here/$token"; then is_same_node=yes; fi
  for file in $files; do
    [ -e "$etc/$file" ] || continue
    if read_file "$here/$file" | cmp -s - "$etc/$file" || cmp -s "$etc/$file" "/usr/lib/quorate/$file"; then continue; fi
    [ -n "$is_same_node" ] || fail "$etc/$file belongs to another node or cluster. Nothing was changed."
    [ -n "$update" ] || fail "$etc/$file differs from $here/$file. To replace it, add --update. Nothing was changed."
  done
  for location in "$archive" "$backup"; do
    case $mode:$location in
    *: | *:s3://*) continue ;;
    systemd:/home/* | systemd:/root/* | systemd:/run/user/* | systemd:/tmp/* | systemd:/var/tmp/*)
      fail "systemd hides $location from the service. Use a directory such as /srv/quorate-backup." ;;
    esac
    echo "$location" | grep -qE '^/[A-Za-z0-9_./@+=-]+$' ||
      fail "$location must be a bucket, or an absolute path without special characters."
    if [ -d "$location" ]; then
      setpriv --reuid "$1" --regid "$2" --clear-groups test -w "$location" ||
        fail "The service cannot write to $location. Run: chown $1:$2 $location"
    elif [ "$location" = "$archive" ] && [ -n "$has_peers" ]; then
      fail "Mount the directory that all hosts share at $archive first. Nothing was changed."
    fi
  done
}

# The mode defines run_client, which runs quorate with access to the installed node, and print_pid and print_log.
wait_until_safe_to_stop() {
  if [ -n "$update" ] && [ -n "$has_peers" ] && run_client ready >/dev/null 2>&1; then
    run_client cluster ok-to-stop --wait 1m
  fi
}

# Any response is enough, because a node is not ready until its peers have started.
wait_until_started() {
  pid=$(print_pid)
  for _ in $(seq 60); do
    response=$(run_client ready 2>&1) || true
    sleep 1
    if [ "$pid" = 0 ] || [ "$(print_pid)" != "$pid" ]; then
      print_log >&2
      fail "The $role exited with the log above. Correct the cause, and run: $0 $mode --update"
    fi
    case $response in *'failed to connect'*) ;; *) return ;; esac
  done
  fail "The $role is running, but does not respond: $response"
}

# Writes the standard input to the file $1, with the further arguments as options of install. The file is replaced by a
# rename, so that a running node never reads half of it. The install of Ubuntu 26.04 cannot copy from a pipe.
replace_file() {
  target=$1 staged=$(mktemp)
  shift
  cat >"$staged"
  install "$@" "$staged" "$target.new" || { rm -f "$staged"; exit 1; }
  rm -f "$staged"
  mv -f "$target.new" "$target"
}

# Creates the directory $1 and its parents, for the group $2.
create_directory() {
  if [ ! -d "$1" ]; then create_directory "\${1%/*}" "$2" && install -d -m 750 -g "$2" "$1"; fi
}

# Only root can write the files. Besides root, only the group $2 can read the secrets.
install_files() {
  for location in "$archive" "$backup"; do
    case $location in /*) [ -d "$location" ] || install -d -m 700 -o "$1" -g "$2" "$location" ;; esac
  done
  [ -d $etc ] || install -d -m 755 $etc
  install -d -m 750 -g "$2" $etc/tls
  for file in $files; do
    case $file in */*) create_directory "$etc/\${file%/*}" "$2" ;; esac
    case $file in *.env) permissions=600 ;; *) if [ -x "$here/$file" ]; then permissions=750; else permissions=640; fi ;; esac
    read_file "$here/$file" | replace_file "$etc/$file" -m $permissions -g "$2"
  done
}

# Lets the service $1 write to the location $2.
allow_directory() {
  drop_in=/etc/systemd/system/$1.service.d/init.conf
  rm -f "$drop_in"
  case $2 in /*)
    printf '[Unit]\\nRequiresMountsFor=%s\\n[Service]\\nReadWritePaths=%s\\n' "$2" "$2" | replace_file "$drop_in" -D -m 644 ;;
  esac
}

# Prints nothing if the container $1 does not exist.
inspect() { docker container inspect --format "$2" "$1" 2>/dev/null || true; }

# Runs the container $1 with the settings $2, the location $3 and the command $4.
run_container() {
  if [ -n "$(inspect "$1" '{{.Id}}')" ]; then
    [ -n "$update" ] || { docker start "$1"; return; }
    docker stop "$1" >/dev/null
    docker rm "$1" >/dev/null
  fi
  case $3 in /*) options=--volume=$3:$3 ;; *) options= ;; esac
  [ "$4" != backup ] || options="$options --no-healthcheck --env=TMPDIR=/data"
  docker run --detach --name "$1" --label quorate_init=yes --network host --restart unless-stopped \\
    --stop-timeout 20 --read-only --cap-drop ALL --volume "$1:/data" --volume $etc:$etc:ro \\
    --env-file "$etc/$2" $options "$image" "$4"
}

case $mode in
node) run_here quorate.env start --data "$here/data" ;;
gateway) run_here quorate.env gateway ;;
backup) run_here backup.env backup ;;
systemd)
  [ -e /usr/lib/systemd/system/quorate.service ] || fail 'Install the Debian package of Quorate first.'
  run_client() {
    QUORATE_URL=$(read_setting $etc/quorate.env URL) QUORATE_CA_FILE=$etc/tls/ca.crt \\
      QUORATE_TOKEN_FILE=$etc/$token quorate "$@"
  }
  print_pid() { systemctl show --property MainPID --value quorate; }
  print_log() { journalctl --unit quorate --lines 10 --output cat --no-pager; }
  check_installation "$(id -u quorate)" "$(id -g quorate)"
  wait_until_safe_to_stop
  install_files "$(id -u quorate)" "$(id -g quorate)"
  allow_directory quorate "$archive"
  allow_directory quorate-backup "$backup"
  # The service of the package runs a node by default.
  rm -f /etc/systemd/system/quorate.service.d/gateway.conf
  [ $role = node ] || printf '[Service]\\nExecStart=\\nExecStart=/usr/bin/quorate gateway\\n' |
    replace_file /etc/systemd/system/quorate.service.d/gateway.conf -D -m 644
  systemctl daemon-reload
  systemctl enable quorate \${backup:+quorate-backup}
  systemctl "\${update:+re}start" quorate \${backup:+quorate-backup}
  wait_until_started
  ;;
docker)
  run_client() { docker exec quorate quorate "$@"; }
  print_pid() { inspect quorate '{{.State.Pid}}'; }
  print_log() { docker logs --tail 10 quorate; }
  image_id=$(docker image inspect --format '{{.Id}}' "$image")
  check_installation 65532 65532
  for name in quorate \${backup:+quorate-backup}; do
    case $(inspect $name '{{index .Config.Labels "quorate_init"}} {{.Image}}') in
    '' | "yes $image_id") ;;
    yes*) [ -n "$update" ] || fail "The container $name has another image. To replace it, add --update." ;;
    *) fail "Another container is named $name. Nothing was changed." ;;
    esac
  done
  wait_until_safe_to_stop
  install_files 65532 65532
  run_container quorate quorate.env "$archive" $command
  [ -z "$backup" ] || run_container quorate-backup backup.env "$backup" backup
  wait_until_started
  ;;
esac
`;
