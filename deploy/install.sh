#!/bin/sh
# Installs, upgrades or removes tswarm on a Debian host. Containers keep running during an upgrade. See --help.
set -eu

usage="Usage: install.sh [PACKAGE]            install tswarm, or upgrade it without stopping containers
       install.sh --init [--advertise-addr ADDRESS] [--tunnel | --trusted-network] [PACKAGE]
                                       also create a cluster, unless this host is in one. It has tunnels by default
       install.sh --no-firewall [PACKAGE]
                                       add no rules to ufw, firewalld, Docker or iptables, now or later
       install.sh --no-downgrade [PACKAGE]
                                       fail if this host has a newer version
       install.sh --check-downgrade    only check that the previous release would find all data of this host
       install.sh --uninstall          stop all containers and remove tswarm, but keep its data
       install.sh --uninstall --purge  also remove the data: identity, images and cluster state

PACKAGE is the Debian package from \`make deb\`. By default it is searched beside this script and in the build folder
of the project."

fail() {
  printf 'install.sh: %s\n' "$*" >&2
  exit 1
}
warn() { printf 'Warning: %s\n' "$*" >&2; }

# Runs apt-get without questions, and shows its output only if it fails.
apt() {
  log=$(mktemp)
  # On a new host, the first automatic update often holds the lock.
  if DEBIAN_FRONTEND=noninteractive apt-get -y -q -o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confold \
    "$@" >"$log" 2>&1; then
    grep '^tswarm: ' "$log" || true
    rm "$log"
    return 0
  fi
  failed=$log
  return 1
}
fail_with_log() {
  cat "$failed" >&2
  fail "$1"
}

find_package() {
  here=$(dirname "$(readlink -f "$0")")
  architecture=$(dpkg --print-architecture)
  for folder in "$here" "$here/../build"; do
    # The newest one.
    found=$(ls -t "$folder"/tswarm_*_"$architecture".deb 2>/dev/null | head -n 1)
    if [ -n "$found" ]; then
      echo "$found"
      return
    fi
  done
  fail "found no package for $architecture. Run \`make deb\` in the project, or specify the file"
}

check_system() {
  [ -d /run/systemd/system ] || fail "systemd is not running, and the agent is a systemd service. Use a host that boots with systemd"
  if [ -e /proc/modules ] && [ ! -d "/lib/modules/$(uname -r)" ]; then
    warn "the modules of the running kernel $(uname -r) are missing, usually after a kernel upgrade. Reboot the host"
  fi
  controllers=/sys/fs/cgroup/cgroup.controllers
  if [ ! -e "$controllers" ]; then
    [ -d /sys/fs/cgroup/memory ] || fail "no cgroups are mounted in /sys/fs/cgroup. Boot with systemd.unified_cgroup_hierarchy=1"
    return 0
  fi
  for controller in cpu memory pids; do
    grep -qw "$controller" "$controllers" ||
      warn "the cgroup controller \"$controller\" is disabled, so its limits don't work. Add cgroup_enable=$controller to the kernel's command line"
  done
}

# Warns if another program uses the port $2 of the protocol $1. $3 says what to do.
check_port() {
  command -v ss >/dev/null || return 0
  used=$(ss -Hln "--$1" "sport = :$2" 2>/dev/null | head -n 1)
  [ -z "$used" ] || warn "$1 port $2 is in use$(port_user "$1" "$2"). $3"
}
port_user() {
  user=$(ss -Hlnp "--$1" "sport = :$2" | sed -n 's/.*users:(("\([^"]*\)".*/\1/p' | head -n 1)
  [ -z "$user" ] || printf ' by %s' "$user"
}

local_tsctl() { /usr/lib/tswarm/bin/tsctl --host unix:/run/tswarm/tswarm.sock "$@"; }
# Prints facts about this node with the template $1.
info() { local_tsctl info --format "$1" 2>/dev/null; }
running_containers() { info '{{.containersRunning}}'; }

# Waits until the agent answers, and prints what the host does not support.
wait_for_agent() {
  tries=0
  until running=$(running_containers); do
    tries=$((tries + 1))
    if [ $tries -gt 60 ]; then
      journalctl --unit tswarm-agent --lines 10 --output cat >&2 || true
      fail "the agent does not start. See: journalctl -u tswarm-agent"
    fi
    sleep 1
  done
  [ "$(info '{{.state}}')" != locked ] || warn "the manager is locked until it gets the key of autolock: tsctl cluster unlock"
  # shellcheck disable=SC2016 # these are variables of the template
  missing=$(info '{{range $name, $error := .description.capabilities}}{{if and $error (ne $name "wireguard")}} {{$name}}{{end}}{{end}}') || missing=
  [ -z "$missing" ] || warn "this host lacks:$missing. \`tsctl info\` lists the features that don't work without them"
}

# The only release whose nodes work together with those of this one, and its cluster version.
previous_release=0.4.0
previous_cluster_version=23
this_release=0.5.0
is_before() { dpkg --compare-versions "$1" lt-nl "$2"; }

# Refuses to install the version $1 while an agent runs that can't work together with it. Only a manager knows the other nodes.
check_upgrade() {
  if is_before "$1" $this_release || ! systemctl --quiet is-active tswarm-agent; then return 0; fi
  others=$(local_tsctl node ls --format '{{if eq .Status "Ready"}}{{.EngineVersion}}{{end}}' 2>/dev/null) || others=
  for found in $former $others; do
    ! is_before "$found" $previous_release ||
      fail "the cluster runs $found, which does not work together with nodes of $this_release. Nothing was changed. Upgrade to $previous_release first, with the tsctl of that release. Or stop the agents of all hosts with \`systemctl stop tswarm-agent\`, and then install this release on each, which starts them again. Both ways keep all data and containers: see docs/guides/upgrade.md"
  done
}

# Refuses to go back if the previous release would not find all data. An agent that can't even check that is no obstacle.
check_data() {
  OPTIONS=
  # systemd also accepts CR as a line end, and several words without quotes.
  if [ -r /etc/default/tswarm-agent ]; then
    eval "$(tr '\r' '\n' </etc/default/tswarm-agent | sed -E "s/^(\w+=)([^\"']+)\$/\1'\2'/")"
  fi
  # shellcheck disable=SC2086 # these are several flags
  obstacle=$(TSWARM_MOUNT_NAMESPACE='' tswarm-agent $OPTIONS --check-downgrade 2>/dev/null </dev/null) || [ $? != 3 ] || fail "$obstacle"
}

# Refuses to go back to the version $1 if the managers would refuse the node, or if it would lose data.
check_downgrade() {
  is_before "$1" $this_release || return 0
  way_back="To go back, restore the backup from before the upgrade, as docs/guides/upgrade.md describes"
  ! is_before "$1" $previous_release || fail "$1 is older than $previous_release, so the cluster would refuse it. $way_back"
  if required=$(local_tsctl cluster status --format '{{.cluster.requiredVersion}}' 2>/dev/null); then
    [ "$required" -le $previous_cluster_version ] ||
      fail "all nodes have been upgraded, so the cluster would refuse nodes with $1. $way_back"
  elif [ "$(info '{{.state}}')" != inactive ]; then
    warn "no manager answers on this host. If all nodes have been upgraded, the cluster will refuse $1"
  fi
  check_data
}

install_package() {
  package=$(readlink -f "$1") || fail "$1 does not exist"
  [ -f "$package" ] || fail "$1 does not exist"
  name=$(dpkg-deb --field "$package" Package 2>/dev/null) || fail "$1 is not a Debian package"
  [ "$name" = tswarm ] || fail "$1 contains the package $name, not tswarm"
  wanted=$(dpkg-deb --field "$package" Architecture)
  [ "$wanted" = "$(dpkg --print-architecture)" ] ||
    fail "$1 is for $wanted, but this host is $(dpkg --print-architecture). Run \`make deb ARCH=$(dpkg --print-architecture)\`"
  check_system
  if ! systemctl --quiet is-active tswarm-agent; then
    check_port tcp 2377 "Managers need it. Stop the other program, or pass another port to \`tsctl cluster init --listen-addr\`"
    check_port udp 4789 "Overlay networks need it. Stop the other program, or use \`tsctl cluster init --data-path-port\`"
  fi
  before=$(running_containers) || before=0
  version=$(dpkg-deb --field "$package" Version)
  former=$(dpkg-query --show --showformat '${Version}' tswarm 2>/dev/null) || former=
  if dpkg --compare-versions "$former" gt "$version"; then
    [ -n "$may_downgrade" ] || fail "this host has $former, which is newer than $version. Use a newer tsctl or package. To go back, read the upgrade guide and use \`tsctl host init --allow-downgrade\`"
    check_downgrade "$version"
    warn "this replaces the newer version $former"
  fi
  check_upgrade "$version"
  echo "Installing tswarm $version"
  # Without missing dependencies, no package source is needed.
  set -- install --reinstall --allow-downgrades --no-install-recommends "$package"
  apt --no-download "$@" || {
    rm "$failed"
    apt update || warn "failed to update the list of packages"
    apt "$@" || fail_with_log "the installation failed, see above"
  }
  wait_for_agent
  echo "The agent is running$([ "$before" = 0 ] || echo ", and $running of $before containers kept running")."
}

# The package can't depend on it, because few kernels need it. A cluster of one node works without it.
install_wireguard_go() {
  if [ -d /sys/module/wireguard ] || modprobe wireguard 2>/dev/null || command -v wireguard-go >/dev/null; then return; fi
  set -- install --no-install-recommends wireguard-go
  apt "$@" || { apt update && apt "$@"; } ||
    warn "the kernel lacks WireGuard, and wireguard-go can't be installed, so tunnels won't work: $(tail -n 1 "$failed")"
}

# $1 is the advertised address, or empty.
create_cluster() {
  if [ "$(info '{{.state}}')" = inactive ]; then
    tswarm-firewall update "$([ "$network" = --trusted-network ] && echo --trusted-network || echo --tunnels)" || warn "failed to open the firewall for the overlays"
    echo "Creating a cluster"
    local_tsctl cluster init ${1:+--advertise-addr "$1"} ${network:+"$network"}
  elif [ -n "$network" ]; then
    echo "This host is already in a cluster, which keeps its settings. To change them: tsctl cluster update $network"
  else
    echo "This host is already in a cluster."
  fi
}

uninstall() {
  if node=$(info '{{.nodeId}}') && [ -n "$node" ]; then
    warn "this host is still a member of a cluster. To remove it there, run on another node: tsctl node rm --force $node"
  fi
  apt "$1" tswarm || fail_with_log "the removal failed, see above"
  echo "tswarm was removed."
}

purge=remove
action=install
init=
network=
may_downgrade=yes
address=
while [ $# -gt 0 ]; do
  case $1 in
    -h | --help)
      echo "$usage"
      exit 0
      ;;
    --uninstall) action=uninstall ;;
    --check-downgrade) action=check ;;
    --purge) purge=purge ;;
    --no-downgrade) may_downgrade= ;;
    --init) init=yes ;;
    --tunnel | --trusted-network)
      [ "${network:-$1}" = "$1" ] || fail "--tunnel can't be combined with --trusted-network"
      network=$1
      ;;
    # The package's script reads this.
    --no-firewall) export TSWARM_FIREWALL=no ;;
    --advertise-addr)
      [ $# -gt 1 ] || fail "--advertise-addr needs an address"
      address=$2
      shift
      ;;
    -*) fail "unknown flag $1. See --help" ;;
    *) break ;;
  esac
  shift
done
[ $# -le 1 ] || fail "unexpected argument $2. Flags come before the package. See --help"
[ -z "$address" ] || [ -n "$init" ] || fail "--advertise-addr is the address of a new cluster. Use it with --init"
[ -z "$network" ] || [ -n "$init" ] || fail "$network is a setting of a new cluster. Use it with --init"
[ -z "$init" ] || [ $action = install ] || fail "--init can't be combined with --uninstall or --check-downgrade"
command -v dpkg >/dev/null || fail "this host does not use Debian packages. tswarm needs Debian 12 or newer"
[ "$(id -u)" = 0 ] || fail "run this script as root"
if [ $action = uninstall ]; then
  uninstall $purge
elif [ $action = check ]; then
  check_data
elif [ $purge = purge ]; then
  fail "--purge removes data. Use it with --uninstall"
else
  if [ $# = 0 ]; then file=$(find_package); else file=$1; fi
  install_package "$file"
  install_wireguard_go
  if [ -n "$init" ]; then create_cluster "$address"; fi
fi
