#!/bin/sh
# Usage: with-debian.sh SUITE COMMAND…
# Runs a command with nftables and HAProxy of another release of Debian, such as trixie or unstable. The packages are unpacked once
# into build/debian-SUITE, and mounted only for this command. Their libraries cover those of this machine, so the release must be
# newer.
set -eu
suite=$1
shift
root=$(cd "$(dirname "$0")/../../.." && pwd)/build/debian-$suite
if [ ! -d "$root" ]; then
  rm -rf "$root.new"
  mkdir -p "$root.new"
  mmdebstrap --mode=root --variant=extract --include=nftables,haproxy "$suite" "$root.new"
  mv "$root.new" "$root"
fi

exec unshare --mount --propagation slave sh -euc '
  root=$1 libraries=/usr/lib/$(uname -m)-linux-gnu
  shift
  mount -t overlay -o "lowerdir=$root$libraries:$libraries" overlay "$libraries"
  for program in /usr/sbin/nft /usr/sbin/haproxy; do
    mount --bind "$root$program" "$program"
    "$program" -v | head -n 1
  done
  exec "$@"' sh "$root" "$@"
