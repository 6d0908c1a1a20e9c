// How much of the machine each long test needs. After a test has passed on a machine, its measured times replace these estimates.

export type Load = {
  readonly minutes: number;
  /** How many cores it keeps busy on average. Most tests of clusters wait more than they compute. */
  readonly cores: number;
  /** How many cores must stay idle while it runs. With infinitely many, it runs alone. */
  readonly spareCores: number;
  /** Tests with the same lock never run side by side. */
  readonly lock?: string;
};

/** For a test that counts lost requests or depends on a timeout of the product. */
export const CALM = { spareCores: 0.4 };
const TWO_MACHINES = { cores: 2 };
/** They build in the checkout. */
const BUILDS = { lock: "builds" };
/** Their machines start from the same folders. */
const PLAIN_DEBIAN = { lock: "plain Debian" };

/** The files that differ from the others of their suite. */
export const LOADS: Readonly<Record<string, Partial<Load>>> = {
  "e2e/clients/slow-clients.long": { minutes: 2, cores: 0.25 },
  "e2e/nodes/busy-host.long": { minutes: 3, spareCores: Number.POSITIVE_INFINITY },
  "release/install/busy-host": { minutes: 15, ...PLAIN_DEBIAN, ...CALM },
  "e2e/data/backups.long": { minutes: 6 },
  "e2e/data/damaged-backups.long": { minutes: 3 },
  "e2e/data/data-kinds.long": { minutes: 8 },
  "e2e/data/databases.long": { minutes: 5 },
  "e2e/data/disaster.long": { minutes: 9 },
  "e2e/data/file-remedies.long": { minutes: 3 },
  "e2e/data/host-restore.long": { minutes: 6 },
  "e2e/data/lost-builder.long": { minutes: 2 },
  "e2e/data/lost-volumes.long": { minutes: 3 },
  "e2e/data/newer-restic.long": { minutes: 6 },
  "e2e/data/next-day.long": { minutes: 3 },
  "e2e/data/other-builders.long": { minutes: 2 },
  "e2e/data/overlapping-volumes.long": { minutes: 3 },
  "e2e/data/retired-password.long": { minutes: 3 },
  "e2e/data/sealed-state.long": { minutes: 2 },
  "e2e/data/volume-jobs.long": { minutes: 2 },
  "e2e/data/volume-moves.long": { minutes: 3 },
  "e2e/diagnosis/healthy-servers.long": { minutes: 4 },
  "e2e/diagnosis/planted-faults": CALM,
  "e2e/diagnosis/planted-faults-1.long": { ...CALM, minutes: 9 },
  "e2e/diagnosis/planted-faults-2.long": { ...CALM, minutes: 9 },
  "e2e/diagnosis/planted-faults-3.long": { ...CALM, minutes: 9 },
  "e2e/diagnosis/planted-oddities.long": { minutes: 2 },
  "e2e/ingress/acme.long": { minutes: 2 },
  "e2e/ingress/floating-address.long": { ...CALM, minutes: 2 },
  "e2e/ingress/haproxy.long": { minutes: 3, cores: 0.2 },
  "e2e/ingress/no-gap.long": { minutes: 7 },
  "e2e/ingress/route-failures.long": { ...CALM, minutes: 2 },
  "e2e/ingress/route-faults.long": { minutes: 3 },
  "e2e/ingress/routes.long": { minutes: 2 },
  "e2e/ingress/shared-ingress.long": { minutes: 5, cores: 0.2 },
  "e2e/networks/bandwidth.long": CALM,
  "e2e/networks/dns-in-containers.long": { minutes: 2 },
  "e2e/networks/dns-restarts.long": { ...CALM, minutes: 6 },
  "e2e/networks/lost-peers.long": CALM,
  "e2e/nodes/control-plane-faults.long": { ...CALM, minutes: 4 },
  "e2e/nodes/copied-disk.long": { minutes: 2 },
  "e2e/nodes/etcd-failures.long": { minutes: 2 },
  "e2e/nodes/recovery.long": { minutes: 3 },
  "e2e/nodes/silent-nodes.long": { ...CALM, minutes: 2 },
  "e2e/nodes/witnesses.long": CALM,
  "e2e/observing/alerts.long": { minutes: 13, cores: 0.25 },
  "e2e/observing/dashboard.long": { minutes: 2 },
  "e2e/observing/findings.long": { minutes: 4, cores: 0.3 },
  "e2e/security/policy-fail-closed.long": { ...CALM, minutes: 2 },
  "e2e/security/policy-mutants.long": { minutes: 9 },
  "e2e/security/policy-names.long": { minutes: 2 },
  "e2e/security/policy.long": { minutes: 4 },
  "e2e/security/users.long": { minutes: 5 },
  "e2e/workloads/aged-cluster.long": { minutes: 7 },
  "e2e/workloads/example-stacks.long": { minutes: 3 },
  "e2e/workloads/judged-rollouts.long": { minutes: 2 },
  "e2e/workloads/overlapping-changes.long": { minutes: 3 },
  "e2e/workloads/slow-start.long": { minutes: 2, cores: 0.15 },
  "e2e/workloads/traffic.long": { ...CALM, minutes: 10 },
  "e2e/workloads/upgraded-rollouts.long": { minutes: 4 },
  "e2e/workloads/zero-loss": CALM,
  "release/hosts/dead-backends": CALM,
  "release/hosts/homes": { minutes: 3 },
  "release/hosts/node-health": CALM,
  "release/hosts/node-on-its-own": CALM,
  "release/hosts/profiles": { ...CALM, minutes: 12 },
  "release/install/arm64": BUILDS,
  "release/install/firewalls": { minutes: 35 },
  "release/install/https": { minutes: 20 },
  "release/install/machine": { ...PLAIN_DEBIAN, minutes: 35 },
  "release/install/make-host": BUILDS,
  "release/install/npm": BUILDS,
  "release/install/shutdown": { ...PLAIN_DEBIAN, minutes: 35 },
  "release/install/tunnels": { minutes: 7 },
  "release/install/tutorial": { ...BUILDS, minutes: 20 },
  "vm/e2e/diagnosis/net-why.vm": TWO_MACHINES,
  "vm/e2e/security/isolation.vm": TWO_MACHINES,
  "vm/harness/machines/machine-hosts": TWO_MACHINES,
  "vm/net/exec": { minutes: 15 },
  "vm/release/hosts/profiles.vm": TWO_MACHINES,
  "vm/release/machines/encrypted-networks": TWO_MACHINES,
  "vm/release/machines/tunnels": TWO_MACHINES,
};
