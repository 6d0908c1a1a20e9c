// Which long tests a change needs. `make verify-changed` reads this table, and `make check` keeps it complete.

/**
 * `paths` are globs of files, and `tests` are globs of the names in long-tests.ts, the most relevant first. A file needs the tests
 * of all rows that match it.
 */
export type Area =
  | { readonly paths: readonly string[]; readonly tests: readonly string[] }
  | { readonly paths: readonly string[]; readonly needsNone: string };

const words = (text: string): string[] => text.trim().split(/\s+/);
const area = (paths: string, tests: string): Area => ({ paths: words(paths), tests: words(tests) });
const none = (paths: string, needsNone: string): Area => ({ paths: words(paths), needsNone });

/** Code that reads what an earlier build has left on a disk or in the kernel. */
const STORED_DATA = [
  area(
    `{control-plane/state,node-agent}/migrations/** control-plane/store/{backup-file,log/raft}/** control-plane/store/log/*
     base/node/{stored-format,identity-files,sealed-box,last-record,pki,x509}.ts proto/v1/{store,types}.proto`,
    "upgrade:latest upgrade:*",
  ),
  area("node-agent/migrations/**", "vm/node-agent/migrations"),
  area(
    `proto/versions.* control-plane/state/* control-plane/store/member-keys.ts net/policy/{layout,maps,kernel}.ts
     node-agent/*.ts node-agent/{cluster,containers}/** node-agent/storage/{images,volumes}/**
     node-agent/tasks/reconcile/{adoption,task-files,task-namespace,user-namespaces}.ts`,
    "upgrade:latest",
  ),
];

const CONTROL_PLANE = [
  area("control-plane/store/log/raft-algorithm/**", "raft simulators/mutants/raft faults/nemesis/nemesis"),
  area(
    "control-plane/store/log/* control-plane/store/log/raft/**",
    `raft nemesis faults/fuzz/decoders release/hosts/manager-disk simulators/mutants/raft
     vm/release/machines/power-off`,
  ),
  area(
    "control-plane/store/log/etcd/** proto/etcd/** test-cluster/harness/namespaces/etcd.ts",
    "e2e/nodes/{etcd-failures,etcd-partition}.long clusters:etcd nemesis:etcd",
  ),
  area("control-plane/{state,store,controllers}/*", "control release/scale/turns simulators/mutants/control-plane"),
  area(
    "control-plane/store/* client/repeat-changes.ts node-agent/cluster/membership/control-channel.ts",
    "e2e/nodes/slow-managers.long",
  ),
  area(
    "control-plane/orchestrator/**",
    "control e2e/workloads/{rebalance,example-stacks}.long e2e/nodes/silent-nodes.long upgrade:latest",
  ),
  area(
    "control-plane/{scheduler,allocator}/** net/ipam/**",
    `control properties release/scale/turns release/hosts/address-ranges e2e/networks/full-subnet.long
     upgrade:latest`,
  ),
  area(
    `control-plane/state/node-volumes.ts
     control-plane/operations/volumes/{record-volumes,volume-losses,lost-data}.ts
     node-agent/reports/description/*volume*.ts node-agent/storage/volumes/inventory.ts`,
    "e2e/data/{lost-volumes,file-remedies}.long operators careless",
  ),
  area(
    `control-plane/volumes/* control-plane/volumes/backup/save-{jobs,volume}.ts control-plane/scheduler/fences.ts
     node-agent/storage/volumes/room.ts node-agent/tasks/reconcile/resting-volumes.ts
     node-agent/api/streams/backups.ts tsctl/backup/cancel.ts`,
    "e2e/data/volume-jobs.long operators",
  ),
  area(
    `control-plane/volumes/* control-plane/volumes/move/**
     control-plane/scheduler/{moving-volumes,anti-affinity,rivals}.ts
     node-agent/storage/volumes/{moves,rsync,direct-link}.ts node-agent/api/streams/volume-move.ts
     tsctl/volume/{move,follow-move}.ts tsctl/node/move-volumes.ts`,
    "e2e/data/{volume-moves,lost-volumes,file-remedies,databases}.long e2e/workloads/held-tasks.long operators",
  ),
  area(
    `base/linux/restic*.ts base/restic-*.ts control-plane/volumes/* control-plane/volumes/{backup,restore}/**
     control-plane/scheduler/saved-volumes.ts control-plane/manager/recovery/{repository,saved-state}.ts
     control-plane/store/backup-file/* base/node/password-key.ts
     node-agent/storage/volumes/backup/** node-agent/api/streams/backups.ts node-agent/containers/runtime/hold.ts
     node-agent/tasks/reconcile/hold-writers.ts tsctl/backup/** tsctl/volume/restore-snapshot.ts
     tsctl/cluster/restore-{volumes,repository}.ts tsctl/host/{restore,await-recovery,steps}.ts
     node-agent/storage/images/restore-images.ts node-agent/api/restore-calls.ts`,
    `e2e/data/{backups,changed-state,disaster,host-restore,next-day,saved-images}.long
     e2e/data/{sealed-state,retired-password}.long e2e/workloads/held-tasks.long`,
  ),
  area(
    `base/linux/restic*.ts base/restic-messages.ts control-plane/volumes/repository.ts tsctl/backup/{status,verify}.ts
     control-plane/volumes/backup/{check-job,cleanup-job,damage,latest,status,verify}.ts`,
    "e2e/data/{storage-faults,damaged-backups,newer-restic}.long",
  ),
  area(
    `control-plane/api/access/** control-plane/manager/own-agent.ts
     control-plane/operations/services/user-warnings.ts control-plane/operations/cluster/users.ts specs/grants.ts
     tsctl/user/** tsctl/connection/{token-tls,with-token}.ts
     node-agent/build/{cache,base-images,build-network}.ts node-agent/build/steps/{download,run-step}.ts`,
    "e2e/security/users.long e2e/observing/dashboard.long",
  ),
  area(
    `specs/stack/shipping/** tsctl/stack/project.ts proto/file-tree.ts
     node-agent/tasks/reconcile/{shared-files,shipped-files}.ts`,
    "e2e/data/shipped-files.long",
  ),
  area(
    `proto/model/data.ts specs/replica-data.ts control-plane/scheduler/host-paths.ts control-plane/state/data-names.ts
     node-agent/storage/volumes/{container-files,host-paths,pristine-volumes,volume-files,volume-opener}.ts
     node-agent/tasks/reconcile/replica-data.ts`,
    "e2e/data/{data-kinds,upgraded-data}.long careless",
  ),
  area(
    "deploy/stacks/{postgres,etcd}.yaml control-plane/operations/container/run-in-service.ts",
    "e2e/data/databases.long",
  ),
  area("control-plane/nodes/view/** proto/node-view/**", "control release/scale/large-service upgrade:latest"),
  area(
    "control-plane/nodes/dispatcher/**",
    `control e2e/nodes/{witnesses,silent-nodes}.long faults/nemesis/agents release/scale/large-service
     simulators/mutants/control-plane`,
  ),
  area(
    `control-plane/nodes/dispatcher/{second-hosts,same-host,ping-host}.ts
     control-plane/operations/nodes/second-hosts.ts node-agent/cluster/membership/{host-identity,leave}.ts`,
    "e2e/nodes/copied-disk.long release/hosts/node-health",
  ),
  area(
    `control-plane/nodes/dispatcher/** control-plane/store/log/raft/loop.ts
     control-plane/orchestrator/needs-patience.ts node-agent/cluster/session/**`,
    "e2e/nodes/control-plane-faults.long",
  ),
  area(
    "control-plane/{manager,api/quorum}/* control-plane/store/member-keys.ts",
    `faults/nemesis/nemesis e2e/nodes/{recovery,etcd-failures,etcd-partition}.long e2e/security/autolock.long
     vm/release/machines/restarts`,
  ),
  area(
    "control-plane/{store/backup-file,manager/recovery}/**",
    "e2e/nodes/recovery.long e2e/security/autolock.long faults/fuzz/decoders",
  ),
  area(
    `control-plane/nodes/identity/** control-plane/controllers/follow-ca-rotation.ts
     control-plane/operations/nodes/ca-rotation.ts base/unlock-key.ts`,
    "e2e/security/{ca-rotation,expired-certificates,autolock}.long",
  ),
  area(
    "control-plane/orchestrator/**",
    "e2e/workloads/{overlapping-changes,resumed-update}.long e2e/data/overlapping-volumes.long",
  ),
  area("control-plane/volumes/** deploy/stacks/etcd.yaml", "e2e/data/overlapping-volumes.long"),
  area(
    "diagnosis/findings/kinds/budget.ts tsctl/output/budget-waits.ts tsctl/node/drain.ts",
    "e2e/workloads/overlapping-changes.long",
  ),
  area(
    `control-plane/volumes/** control-plane/operations/volumes/{stack-volumes,volume-warnings}.ts
     control-plane/api/control/volumes.ts diagnosis/findings/{placement,stranded-volumes}.ts tsctl/volume/**
     control-plane/operations/stacks/second-writers.ts`,
    "e2e/data/volume-remedies.long",
  ),
  area(
    "control-plane/operations/services/rebalance.ts control-plane/nodes/dispatcher/respread.ts",
    "e2e/workloads/rebalance.long",
  ),
  area("control-plane/operations/images/{images,service-images}.ts", "e2e/data/image-versions.long"),
  area(
    "control-plane/api/control/postponed-tags.ts node-agent/storage/images/reports/*",
    "e2e/data/postponed-tags.long",
  ),
  area(
    "control-plane/api/* control-plane/{api/control,operations}/**",
    "control e2e/workloads/example-stacks.long clients",
  ),
  area(
    "control-plane/{monitoring,store/events,state/reports}/**",
    "e2e/observing/findings.long e2e/workloads/example-stacks.long",
  ),
];

const FEATURES = [
  area(
    `control-plane/monitoring/alerts/** {specs,control-plane/**}/alerts.ts tsctl/alert/** docs/guides/alerts.md
     diagnosis/{findings/symptoms,sources/rounds}.ts`,
    "e2e/observing/{alerts,alerts-guide}.long",
  ),
  area("node-agent/ingress/proxy/haproxy/{haproxy,processes}.ts deploy/debian/etc/**", "release/hosts/updates"),
  area(
    `control-plane/**/*{image,release,stack}*.ts control-plane/state/reports/** node-agent/storage/images/**
     node-agent/build/** node-agent/reports/usage/** node-agent/containers/usage/{container,counters,traffic}.ts
     tsctl/stack/** docs/guides/pipelines.md test-cluster/harness/aged/**`,
    "e2e/workloads/aged-cluster.long e2e/data/lost-builder.long",
  ),
  area(
    "control-plane/orchestrator/** control-plane/operations/services/{services,rollback}.ts",
    "e2e/workloads/upgraded-rollouts.long",
  ),
  area("control-plane/api/access/** node-agent/storage/images/supply.ts tsctl/build/**", "operators"),
  area(
    `control-plane/controllers/traffic/** control-plane/orchestrator/rollout/{canary,judgement}.ts
     control-plane/api/control/requests.ts node-agent/reports/usage/load.ts node-agent/ingress/proxy/**
     net/kernel/handshakes.ts net/plan/nat/balanced-sets.ts tsctl/route/{logs,stats}.ts docs/guides/releases.md
     test-cluster/harness/routes/releases/**`,
    "e2e/workloads/judged-rollouts.long e2e/workloads/traffic.long",
  ),
  area("control-plane/controllers/traffic/**", "operators"),
  area(
    "base/node/{handshake,key-and-chain}.ts control-plane/operations/routes/{certificates,client-verdict}.ts",
    "e2e/ingress/own-certificates.long",
  ),
  area(
    "control-plane/controllers/certificates/** control-plane/operations/routes/**",
    "e2e/ingress/{acme-orders,acme-dns,acme-wildcard,acme,route-stacks}.long",
  ),
  area(
    `node-agent/ingress/proxy/** specs/route/** tsctl/route/**
     control-plane/nodes/view/route-items.ts`,
    `e2e/ingress/{routes,haproxy,behind-proxies,route-failures,route-stacks,acme,route-faults,no-gap}.long
     e2e/security/route-policy.long release/hosts/routes upgrade:latest`,
  ),
  area(
    `node-agent/ingress/vpn/** tsctl/vpn/** {net/plan,net/model,proto/model}/vpn.ts net/kernel/wireguard.ts
     control-plane/operations/networks/vpn-clients.ts`,
    "e2e/ingress/vpn.long",
  ),
  area(
    `control-plane/api/floating/** node-agent/ingress/floating/**
     control-plane/operations/networks/floating-addresses.ts`,
    `e2e/ingress/floating-address.long e2e/security/route-policy.long release/hosts/{routes,profiles}
     vm/node-agent/ingress/floating`,
  ),
  area(
    `net/policy/** node-agent/network/policy/** node-agent/network/reconciler/unfiltered-notices.ts
     net/bpf/gen/policy.ts node-agent/network/dns/{name-gate,task-names}.ts
     node-agent/network/desired/{restricted-ports,shortcuts}.ts control-plane/nodes/view/policy-*.ts`,
    `e2e/security/{policy-fail-closed,policy-mutants,policy-links,policy-names,policy-denials,policy,route-policy}.long
     e2e/networks/bandwidth.long upgrade:latest vm/net/policy vm/node-agent/network/policy
     vm/e2e/security/isolation.vm`,
  ),
  area(
    "{specs,tsctl,diagnosis}/policy/** control-plane/operations/policy/**",
    "e2e/security/{policy-guide,policy-denials,policy}.long",
  ),
  area(
    `control-plane/operations/networks/{fault-ends,faults}.ts control-plane/nodes/faults/**
     node-agent/network/faults/** net/*/fault*.ts`,
    "e2e/diagnosis/injected-faults.long vm/e2e/diagnosis/net-why.vm",
  ),
  area(
    `node-agent/network/tunnels/** net/*/wireguard*.ts net/plan/overlay/tunnel.ts
     control-plane/operations/networks/tunnels.ts specs/network/tunnels.ts diagnosis/findings/kinds/tunnels.ts
     control-plane/controllers/follow-tunnels.ts tsctl/cluster/switch-tunnels.ts`,
    "e2e/networks/{tunnels,default-tunnels}.long release/hosts/{homes,tunnel-addresses} vm/{release/machines,node-agent/network}/tunnels",
  ),
  area(
    "net/plan/overlay/{tunnel,vxlan-senders}.ts net/kernel/tunnel-programs.ts node-agent/storage/volumes/direct-link.ts",
    "e2e/networks/stranger.long",
  ),
  area("docs/guides/tunnels.md", "e2e/networks/tunnels.long"),
  area(
    "node-agent/network/encryption/** control-plane/operations/networks/encryption.ts",
    "vm/release/machines/encrypted-networks vm/node-agent/network/reconciler",
  ),
  area(
    `node-agent/api/streams/capture/** node-agent/tasks/debug/** node-agent/api/streams/debug.ts
     control-plane/api/control/tools/** control-plane/operations/networks/captures.ts tsctl/tunnel/**
     tsctl/{debug,port-forward}.ts`,
    "e2e/observing/inspect-traffic.long",
  ),
  area(
    `node-agent/network/policy/** node-agent/network/reconciler/unfiltered-notices.ts
     control-plane/operations/policy/** control-plane/nodes/view/policy-*.ts net/plan/nat/{udp-timeouts,vip}.ts
     net/plan/nat/{database-ports,metadata}.ts net/plan/overlay/confinement.ts`,
    "e2e/ingress/shared-ingress.long e2e/security/closed-by-default.long",
  ),
  area(
    "net/bpf/** net/kernel/bpf*",
    "bpf vm/net/{policy,flows} faults/fuzz/policy-program e2e/networks/bandwidth.long vm/net/exec",
  ),
  area(
    "net/flows/** node-agent/network/flows/** net/bpf/gen/flows.ts",
    "e2e/observing/dashboard.long e2e/security/{policy-guide,policy-denials}.long vm/net/flows",
  ),
];

const NETWORKING = [
  area(
    `net/plan/nat/** net/exec/{elements,listing,rulesets,tables,vip-changes}.ts net/{codec,kernel}/nft*
     test-cluster/release/hosts/with-debian.sh`,
    "nftables",
  ),
  area(
    "net/{plan,exec}/** net/model/!(dns.ts)",
    `network e2e/networks/load-balancing.long e2e/security/policy-fail-closed.long
     release/hosts/{port-addresses,reported-firewalls,reported-settings,reported-vpns,profiles}
     upgrade:latest properties vm/net/exec`,
  ),
  area(
    "net/{kernel,codec}/**",
    `network e2e/ingress/floating-address.long e2e/security/policy-fail-closed.long faults/fuzz/decoders
     vm/net/kernel vm/release/hosts/profiles.vm`,
  ),
  area(
    `net/dns/** net/model/dns.ts net/kernel/dns-program.ts
     node-agent/network/dns/* node-agent/dns-stand-in.ts`,
    "e2e/networks/{dns-restarts,dns-in-containers}.long e2e/security/policy-names.long vm/node-agent/network/dns",
  ),
  area("net/dhcp/** node-agent/network/lan/**", "faults/fuzz/decoders vm/node-agent/network/lan"),
  area(
    "net/firewall/** bin/tswarm-firewall",
    `release/hosts/{tswarm-firewall,firewall-doctor,reported-firewalls,profiles} vm/net/firewall
     release/install/firewalls`,
  ),
  area(
    "net/{probe,trace}/** node-agent/api/streams/probes/**",
    `e2e/diagnosis/{planted-faults-1,planted-faults-2,planted-faults-3,planted-oddities,healthy-servers}.long
     vm/net/{probe/station,trace} vm/node-agent/api/streams vm/node-agent/api/streams/probes`,
  ),
  area(
    "node-agent/network/{reconciler,desired,dns}/* node-agent/dns-stand-in.ts",
    "e2e/networks/{load-balancing,lost-peers}.long release/hosts/dead-backends upgrade:latest",
  ),
  area(
    "node-agent/network/reconciler/{parts,networking,host-reconciler}.ts",
    "e2e/security/policy-fail-closed.long e2e/workloads/slow-start.long",
  ),
  area("node-agent/network/reconciler/{doctor,published-ports}.ts", "release/hosts/{firewall-doctor,port-addresses}"),
  area("node-agent/network/reconciler/path-limits.ts", "release/hosts/profiles"),
  area("node-agent/network/reconciler/peers/**", "e2e/networks/lost-peers.long e2e/nodes/witnesses.long"),
];

const AGENT = [
  area(
    `node-agent/containers/runtime/{cgroup,reserve,log-group,job-group,watch-limits}.ts node-agent/containers/logs/rotate.ts
     node-agent/reports/usage/{pressure,pressure-watch,consumers}.ts deploy/systemd/**`,
    "e2e/nodes/busy-host.long release/install/busy-host",
  ),
  area(
    "node-agent/*.ts base/closing.ts node-agent/cluster/manager/** node-agent/cluster/membership/**",
    `faults/nemesis/agents e2e/security/{autolock,ca-rotation}.long e2e/nodes/recovery.long
     release/hosts/node-on-its-own`,
  ),
  area("node-agent/cluster/session/**", "control nemesis:agents release/hosts/node-on-its-own"),
  area("node-agent/tasks/steps/** node-agent/reports/health/**", "release/hosts/node-on-its-own faults/nemesis/agents"),
  area(
    "node-agent/tasks/reconcile/**",
    `e2e/data/damaged-files.long release/hosts/node-on-its-own faults/nemesis/agents interruptions clusters:thorough
     vm/release/machines/container-records`,
  ),
  area(
    "node-agent/containers/runtime/**",
    `e2e/data/damaged-files.long upgrade:latest interruptions vm/node-agent/containers/runtime
     vm/release/machines/{containers,host-memory}`,
  ),
  area(
    `node-agent/containers/userns/** node-agent/tasks/reconcile/{task-namespace,user-namespaces}.ts
     node-agent/containers/apparmor/** node-agent/containers/runtime/oci/user-namespace.ts`,
    `e2e/security/user-namespaces.long vm/node-agent/{tasks/reconcile,containers/{userns,apparmor}}
     vm/e2e/security/user-namespaces.long vm/e2e/security/isolation.vm`,
  ),
  area(
    `node-agent/storage/images/** node-agent/build/** node-agent/storage/container-files/**
     node-agent/api/streams/{commit,read-files}.ts node-agent/storage/volumes/**
     node-agent/containers/runtime/places.ts base/node/tar/**`,
    "e2e/data/{files-and-images,image-versions,other-builders}.long clients interruptions",
  ),
  area(
    `node-agent/build/** specs/dockerfile/* specs/dockerignore.ts node-agent/storage/images/image-settings.ts
     client/build-folders.ts tsctl/build/context-files.ts test-cluster/simulators/builds/**`,
    "builds build-cache",
  ),
  area("tsctl/{build,image,volume}/**", "e2e/data/{files-and-images,image-versions}.long upgrade:latest"),
  area(
    `node-agent/api/** node-agent/containers/logs/** node-agent/tasks/reconcile/container-feed.ts
     node-agent/api/streams/* base/flow-control/**`,
    "e2e/clients/{slow-clients,remote-clients,large-streams}.long release/scale/streams",
  ),
  area(
    `node-agent/reports/description/** net/kernel/host-routes.ts node-agent/reports/metrics/**
     node-agent/reports/usage/** node-agent/containers/usage/{container,counters,traffic}.ts`,
    "release/hosts/node-health e2e/observing/findings.long",
  ),
  area(
    "node-agent/tasks/shutdown/** node-agent/tasks/reconcile/stop-containers.ts",
    "release/hosts/node-on-its-own release/install/shutdown",
  ),
];

const CLIENTS = [
  area(
    "diagnosis/paths/** tsctl/net/**",
    `e2e/diagnosis/{explained-faults,watched-connections,healthy-servers,planted-faults-1,planted-faults-2,planted-faults-3,planted-oddities}.long
     e2e/ingress/route-faults.long`,
  ),
  area(
    "diagnosis/{findings,records,sources}/** tsctl/describe/** tsctl/status.ts",
    "e2e/observing/{findings,dashboard}.long release/hosts/node-health",
  ),
  area("dashboard/{model,page,server}/** tsctl/dashboard.ts", "e2e/observing/dashboard.long"),
  area(
    "engine-api/* engine-api/{buildkit,http,routes,translate}/** proto/buildkit/**",
    "clients e2e/clients/{dockerd-answers,slow-clients}.long",
  ),
  area(
    "client/* proto/rpc/**",
    "e2e/clients/{slow-clients,remote-clients}.long release/scale/streams faults/nemesis/nemesis",
  ),
  area(
    "specs/* specs/{container,flags,network,settings,stack}/** tsctl/stack/**",
    "e2e/workloads/example-stacks.long upgrade:latest",
  ),
  area(
    "proto/model/** proto/v1/** tsctl/* tsctl/{container,file,flags,network,node,output,service,system}/** base/template/**",
    "upgrade:latest",
  ),
  area("tsctl/{file,node,service,stack}/** tsctl/{status,waiting}.ts diagnosis/findings/** client/*", "operators"),
  area("tsctl/{connection,context,start}/**", "e2e/clients/{kept-ssh,remote-clients}.long"),
  area(
    "tsctl/cluster/**",
    "e2e/nodes/recovery.long e2e/security/{autolock,ca-rotation}.long release/install/cluster-upgrade",
  ),
];

/** Tests with a cluster or servers of their own, for which `make test` has no time. */
const SCENARIOS = [
  area(
    "control-plane/store/log/* control-plane/store/log/etcd/**",
    "e2e/nodes/etcd control-plane/store/log/etcd/faults.system",
  ),
  area("control-plane/controllers/certificates/**", "control-plane/controllers/certificates/{orders,local-ca}.system"),
  area("control-plane/{monitoring,store/events}/** node-agent/reports/metrics/**", "e2e/observing/events"),
  area(
    "control-plane/{manager,nodes,orchestrator}/** node-agent/tasks/reconcile/** node-agent/cluster/session/**",
    "e2e/nodes/faults e2e/workloads/zero-loss",
  ),
  area(
    `net/{plan,exec,firewall}/** node-agent/network/reconciler/*
     node-agent/network/desired/{balancing,desired-networks}.ts
     node-agent/network/dns/* node-agent/dns-stand-in.ts`,
    "e2e/workloads/zero-loss e2e/networks/host-profiles",
  ),
  area(
    "diagnosis/{paths,findings}/** net/{probe,trace}/** test-cluster/faults/planted/**",
    "e2e/diagnosis/planted-faults",
  ),
  area(
    `net/policy/** node-agent/network/policy/** node-agent/network/reconciler/unfiltered-notices.ts specs/policy/**
     control-plane/operations/policy/** test-cluster/harness/policy/**`,
    "e2e/security/policy",
  ),
  area("node-agent/storage/images/** control-plane/operations/images/{images,service-images}.ts", "e2e/data/registry"),
  area(
    `{tsctl,control-plane/operations}/container/** node-agent/tasks/reconcile/** node-agent/tasks/steps/**
     node-agent/network/reconciler/* node-agent/network/desired/{balancing,desired-networks}.ts
     node-agent/network/dns/* node-agent/dns-stand-in.ts`,
    "e2e/workloads/containers",
  ),
  area("engine-api/{routes,translate}/**", "e2e/clients/docker-cluster"),
  area("net/dhcp/** node-agent/network/lan/**", "e2e/networks/lan-addresses"),
  area("docs/tutorial.md tsctl/{net,node,output,service,stack}/**", "e2e/workloads/tutorial"),
];

const INSTALLATION = [
  area(
    "tsctl/{deb,host}/** scripts/deb.ts scripts/deb/** deploy/install.sh deploy/{debian,systemd}/** bin/tswarm-{agent,compile-helpers,private-mounts}",
    "release/install/{install,make-host,cluster-upgrade,old-release,host-restore,tunnels,machine,shutdown,https,arm64,tutorial}",
  ),
  area(
    "base/host-packages.ts package*.json bin/{tsctl,*.cjs} scripts/{build,bundle-node,helpers,lazy-imports,version}.ts scripts/prepare.mjs",
    "release/install/{npm,install,tutorial}",
  ),
  area(
    "deploy/stacks/demo.yaml test-cluster/harness/namespaces/{main,loopback}.ts base/node/manager-address.ts",
    "e2e/workloads/example-cluster.long",
  ),
  area("deploy/{stacks,monitoring,examples}/**", "e2e/workloads/example-stacks.long"),
];

const SHARED = [
  area("base/linux/**", "vm/base/linux e2e/data/files-and-images.long"),
  area("base/node/*", "e2e/security/{autolock,ca-rotation}.long faults/nemesis/agents"),
  none("base/* base/text/**", "pure functions, which the unit tests cover"),
  none("proto/gen/** proto/*.*", "generated from proto/v1, or settings of the generator"),
];

/** Tests that follow the docs, and code that only some tests share. */
const TEST_CODE = [
  area("docs/tutorial.md", "release/install/tutorial"),
  area("docs/guides/policy.md", "e2e/security/policy-guide.long"),
  area("docs/guides/firewalls.md", "release/hosts/firewall-doctor"),
  area("test-cluster/simulators/{raft,kit}/**", "raft simulators/mutants/raft"),
  area(
    "test-cluster/simulators/{control-plane,operators,kit}/**",
    "control careless simulators/mutants/{control-plane,operators,careless}",
  ),
  area("test-cluster/{faults/nemesis,simulators/linearizability}/**", "faults/nemesis/{nemesis,agents}"),
  area("test-cluster/release/upgrade/**", "upgrade:*"),
  area("test-cluster/faults/planted/**", "e2e/diagnosis/planted-*.long"),
  area("test-cluster/harness/policy/**", "e2e/security/policy{,-mutants}.long"),
  area("test-cluster/harness/routes/**", "e2e/ingress/{acme,routes,route-faults}.long"),
  area("test-cluster/faults/interruptions/**", "interruptions"),
  area("test-cluster/faults/fuzz/**", "faults/fuzz/{decoders,watch-worker}"),
  area("test-cluster/release/hosts/**", "release/hosts/{programs,profiles}"),
  area("test-cluster/release/install/**", "release/install/{install,machine}"),
  area("test-cluster/release/scale/**", "release/scale/large-service"),
  area("test-cluster/harness/machines/**", "vm/harness/machines/machine-hosts"),
];

export const AREAS: readonly Area[] = [
  STORED_DATA,
  CONTROL_PLANE,
  FEATURES,
  NETWORKING,
  AGENT,
  CLIENTS,
  SCENARIOS,
  INSTALLATION,
  SHARED,
  TEST_CODE,
].flat();

/** Everything in other top-level folders is the product, and needs a row. */
export const NOT_PRODUCT: readonly string[] = [".ci", ".github", "bench", "docs", "scripts", "test-cluster"];
