// Runs Debian's ufw, firewalld, dockerd and network managers in the namespaces of a node, with their default settings and paths. Afterwards
// `ufw`, `firewall-cmd` and `docker` work on that host. `cluster.kill` and `cluster.down` end the daemons.

import { readFileSync } from "node:fs";
import { basename, join } from "node:path";
import { isDebian12 } from "#base/testing/debian-package.ts";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { type Host, installPackages } from "#test-cluster/release/hosts/host.ts";

/** These are unpacked, because installing them would start services. The Makefile installs the libraries that they need. */
export const HOST_PACKAGES = {
  ufw: ["ufw"],
  firewalld: ["firewalld", "python3-firewall"],
  docker: ["docker.io", "containerd", "runc", ...(isDebian12() ? [] : ["docker-cli"])],
  networkd: ["systemd", "libsystemd-shared", "libkmod2", "libapparmor1"],
  networkManager: ["network-manager", "libnm0", "libndp0", "libteamdctl0", "libmm-glib0", "libbluetooth3"],
} as const;

/** Starts a daemon, and waits until the script `check` succeeds. Its output goes to NAME.log in the node's folder. */
const startDaemon = async (host: Host, command: readonly string[], check: string, name = command[0]): Promise<void> => {
  const log = `${name}.log`;
  host.start(command, log);
  await eventually(`${name} answers on ${host.name}`, 15_000, () => host.sh(check)).catch((cause) => {
    throw new Error(`${name} did not start: ${readFileSync(join(host.dir, log), "utf8").slice(-2000)}`, {
      cause,
    });
  });
};

// The package's script would copy these files.
const UFW = `
for file in before.rules before6.rules after.rules after6.rules user.rules user6.rules; do
  [ -e /etc/ufw/$file ] || install -m 640 /usr/share/ufw/iptables/$file /etc/ufw
done
[ -e /etc/ufw/ufw.conf ] || install -m 644 /usr/share/ufw/ufw.conf /etc/ufw
ufw --force enable`;

/** Enables ufw, which then denies incoming and routed packets. */
export const startUfw = async (host: Host): Promise<void> => {
  await installPackages(host, HOST_PACKAGES.ufw);
  await host.sh(UFW);
};

// This bus starts no services. Without polkit, firewalld obeys root only.
const BUS = `<busconfig>
  <type>system</type>
  <listen>unix:path=/run/dbus/system_bus_socket</listen>
  <auth>EXTERNAL</auth>
  <policy context="default"><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/></policy>
</busconfig>`;

const startBus = async (host: Host): Promise<void> => {
  await host.sh('mkdir -p /run/dbus; rm -f /run/dbus/system_bus_socket; printf %s "$1" >/run/dbus/bus.conf', BUS);
  await startDaemon(host, ["dbus-daemon", "--config-file=/run/dbus/bus.conf"], "test -S /run/dbus/system_bus_socket");
};

// firewall-cmd takes much longer to start than this.
const FIREWALLD_RUNS = `dbus-send --system --print-reply --dest=org.fedoraproject.FirewallD1 /org/fedoraproject/FirewallD1 \
  org.freedesktop.DBus.Properties.Get string:org.fedoraproject.FirewallD1 string:state | grep -q RUNNING`;

/** Starts firewalld with a D-Bus of its own. All links are in the zone `public`. */
export const startFirewalld = async (host: Host): Promise<void> => {
  await installPackages(host, HOST_PACKAGES.firewalld);
  await startBus(host);
  await startDaemon(host, ["firewalld", "--nofork", "--nopid", "--log-target=console"], FIREWALLD_RUNS);
};

/**
 * Starts dockerd. If forwarding is still off, dockerd enables it and sets the policy of FORWARD to DROP, so start it before
 * the agent. Its process id is in /run/docker.pid.
 */
export const startDockerd = async (host: Host): Promise<void> => {
  await installPackages(host, HOST_PACKAGES.docker);
  // Its storage can't be on an overlay.
  await host.sh(
    'mkdir -p /var/lib/docker "$1"; mountpoint -q /var/lib/docker || mount --bind "$1" /var/lib/docker',
    join(host.dir, "docker"),
  );
  await startDaemon(
    host,
    ["dockerd", `--cgroup-parent=/${host.cgroup}/docker`, "--exec-opt=native.cgroupdriver=cgroupfs"],
    "curl --silent --fail --max-time 5 --noproxy '*' --unix-socket /run/docker.sock http://docker/_ping",
  );
};

// With a read-only /sys, network managers don't wait for udev, which does not see the links of a namespace. NetworkManager
// must not switch the radios of the machine.
const WITHOUT_UDEV = `mount -o remount,bind,ro /sys
[ ! -e /dev/rfkill ] || mount --bind /dev/null /dev/rfkill
echo $$ >/run/link-manager.pid
exec "$@"`;

// Its name on D-Bus is free only when all threads have ended.
const END_LINK_MANAGER = `[ -e /run/link-manager.pid ] || exit 0
pid=$(cat /run/link-manager.pid)
kill "$pid"
while grep -qs '^State:.[^Z]' "/proc/$pid"/task/*/status; do sleep 0.05; done`;

const restartLinkManager = async (host: Host, command: readonly string[], check: string): Promise<void> => {
  await host.sh(END_LINK_MANAGER);
  await startDaemon(
    host,
    ["unshare", "--mount", "sh", "-ec", WITHOUT_UDEV, "sh", ...command],
    check,
    basename(command[0]!),
  );
};

export const installNetworkd = async (host: Host): Promise<void> => {
  await installPackages(host, HOST_PACKAGES.networkd);
  await host.sh("mkdir -p /run/systemd; systemd-sysusers systemd-network.conf");
};

/** Starts or restarts systemd-networkd, and waits until it has configured eth0. */
export const restartNetworkd = async (host: Host): Promise<void> => {
  const state = "/run/systemd/netif/links/$(cat /sys/class/net/eth0/ifindex)";
  await host.sh(`rm -f ${state}`);
  await restartLinkManager(host, ["/lib/systemd/systemd-networkd"], `grep -qx ADMIN_STATE=configured ${state}`);
};

export const installNetworkManager = async (host: Host): Promise<void> => {
  await installPackages(host, HOST_PACKAGES.networkManager);
  await startBus(host);
};

/** Starts or restarts NetworkManager, and waits until it has configured eth0. */
export const restartNetworkManager = (host: Host): Promise<void> =>
  restartLinkManager(host, ["NetworkManager", "--debug"], "nmcli -t -f DEVICE,STATE device | grep -qx eth0:connected");
