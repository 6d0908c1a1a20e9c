// docs/reference/limits.md: the limits that users meet. Each number comes from the constant that enforces it.

import { MAX_SHOWN_ISSUES } from "#base/errors.ts";
import { MANAGER_PORT } from "#base/manager-port.ts";
import { MAX_CHAIN_LENGTH, MAX_PEM_BYTES } from "#base/node/key-and-chain.ts";
import { HELPER_LIMIT_MS } from "#base/node/stored-credentials.ts";
import { MAX_URL_LENGTH } from "#base/restic-repository.ts";
import { MAX_TEXT_FILE_BYTES } from "#base/text/decode-text.ts";
import { MOST_VARIABLE_BYTES } from "#base/text/variables.ts";
import { FIRST_DYNAMIC, LAST_DYNAMIC } from "#control-plane/allocator/ports.ts";
import { KEPT_NAMES } from "#control-plane/allocator/predecessors.ts";
import { MISSED_PERIODS, PERIOD_MS_PER_NODE } from "#control-plane/nodes/dispatcher/heartbeats.ts";
import { CLUSTER_DEFAULTS } from "#control-plane/operations/cluster/cluster.ts";
import { USER_LIMITS } from "#control-plane/operations/cluster/users.ts";
import { MOST_COPY_BYTES } from "#control-plane/operations/images/record-copies.ts";
import { MAX_FLOATING_ADDRESSES } from "#control-plane/operations/networks/floating-addresses.ts";
import { WORKER_LIMITS } from "#control-plane/operations/networks/worker-limits.ts";
import { MAX_DRAIN_MS } from "#control-plane/operations/nodes/nodes.ts";
import { ACME_LIMITS } from "#control-plane/operations/routes/acme.ts";
import { ACME_SECRET_LIMITS } from "#control-plane/operations/routes/acme-secrets.ts";
import { MOST_BYTES as MAX_FILE_SIZES } from "#control-plane/operations/secrets/files.ts";
import { MOST_IMAGES_OF_TAG } from "#control-plane/operations/tags/record.ts";
import { BROKEN_AFTER_MS } from "#control-plane/orchestrator/absence.ts";
import { ORPHAN_AFTER_MS } from "#control-plane/orchestrator/reap.ts";
import { MAX_BACKOFF_MS } from "#control-plane/orchestrator/reasons/restart.ts";
import { DYNAMIC as HOST_PORTS } from "#control-plane/scheduler/host-ports.ts";
import { ADDRESS_QUARANTINE_MS } from "#control-plane/state/apply.ts";
import { MAX_REPORTED, MOST_NODE_ADDRESSES } from "#control-plane/state/reports/node-report.ts";
import { KEPT_EVENTS } from "#control-plane/store/events/event-log.ts";
import { MAX_PROPOSAL_BYTES } from "#control-plane/store/log/limits.ts";
import { MAX_OF_CLIENT, MAX_CONNECTIONS as MAX_VIEWER_CONNECTIONS } from "#dashboard/server/team-server.ts";
import { MAX_CONTEXT_BYTES, MAX_TEXT_BYTES } from "#engine-api/buildkit/client-files.ts";
import { MOST_EVENTS } from "#engine-api/event-log.ts";
import { MAX_JSON_BYTES } from "#engine-api/http/body.ts";
import { NEWEST_VERSION, OLDEST_VERSION, versionText } from "#engine-api/http/versions.ts";
import { MAX_CONNECTIONS as MAX_DOCKER_CONNECTIONS } from "#engine-api/serve.ts";
import { MAX_IN_FLIGHT } from "#net/dns/forwarder.ts";
import { MAX_FORWARDED } from "#net/dns/server.ts";
import { overlayPorts } from "#net/model/encryption.ts";
import { MAX_IFNAME_BYTES } from "#net/model/ifname.ts";
import { BANDWIDTH_BITS } from "#net/model/token-bucket.ts";
import { MOST_ADDRESSES_PER_CONTAINER } from "#net/policy/grants.ts";
import { MOST_LINKS } from "#net/policy/layout.ts";
import { CACHE_LIMITS } from "#node-agent/build/cache.ts";
import { MAX_SMALL_FILE_BYTES as MAX_DOCKERFILE_BYTES } from "#node-agent/build/files/contents.ts";
import { MAX_TREE_BYTES } from "#node-agent/build/files/tree.ts";
import { MAX_BYTES as MAX_FORWARDED_LINE } from "#node-agent/containers/logs/forward-log.ts";
import { HOLD } from "#node-agent/ingress/proxy/haproxy/hold.ts";
import { MAX_HOSTS as MAX_FLOW_HOSTS } from "#node-agent/network/flows/many-hosts.ts";
import { ANSWER_LIMIT_MS as DHCP_LIMIT_MS } from "#node-agent/network/lan/lan-addresses.ts";
import { MAX_LAYERS } from "#node-agent/storage/images/check-config.ts";
import { MAX_DOCUMENT_BYTES } from "#node-agent/storage/images/client/documents.ts";
import { MAX_ATTEMPTS, MAX_RETRY_AFTER_MS } from "#node-agent/storage/images/client/retry.ts";
import { MAX_SILENCE_MS } from "#node-agent/storage/images/download.ts";
import { MAX_RESERVED_BYTES, RESERVED_SHARE } from "#node-agent/storage/images/layers/write-guard.ts";
import { MAX_MANIFESTS } from "#node-agent/storage/images/remote-image.ts";
import { LIMIT_MS as MOUNT_LIMIT_MS } from "#node-agent/storage/volumes/filesystem.ts";
import { COPY_LIMIT_MS } from "#node-agent/storage/volumes/image-files.ts";
import { MIN_INTERVAL_MS } from "#node-agent/tasks/steps/health.ts";
import { LIMITS as CLUSTER_TIMES } from "#proto/model/cluster-times.ts";
import { MAX_ENDPOINTS, MAX_PREFIX_LENGTH, MAX_TLS_FILE_BYTES } from "#proto/model/datastore.ts";
import { DENIAL_EVENTS, EARLIER_DENIALS } from "#proto/model/denials.ts";
import { MAX_FLOWS } from "#proto/model/flow-sums.ts";
import { MAX_BCRYPT_COST } from "#proto/model/password-hash.ts";
import { RELEASE_LIMITS } from "#proto/model/release.ts";
import { SHIPPING_LIMITS } from "#proto/model/shipped-files.ts";
import { TRACE_LIMITS } from "#proto/model/trace-limits.ts";
import { MAX_OWNERS, MOST_RECORDED_VOLUMES } from "#proto/model/volume-records.ts";
import { MAX_RESPONSE_BYTES } from "#proto/rpc/client.ts";
import { MAX_REQUEST_BYTES } from "#proto/rpc/request.ts";
import { ALERT_LIMITS } from "#specs/alerts.ts";
import { MAX_ENTRIES, MAX_NAME, MAX_BYTES as MAX_SPEC_BYTES, MAX_TEXT } from "#specs/all-fields.ts";
import { MOST_KEPT } from "#specs/backup-policy.ts";
import { MAX_ENV_LINES } from "#specs/container/env-file.ts";
import { MOST_HOOKS } from "#specs/container/hooks.ts";
import { MAX_LENGTH as MAX_HOSTNAME } from "#specs/container/hostname.ts";
import { DEFAULT_LIMITS as LOG_LIMITS } from "#specs/container/logging.ts";
import { MAX_INSTRUCTIONS } from "#specs/dockerfile/parse.ts";
import { MAX_PATTERNS } from "#specs/dockerignore.ts";
import { MOST_UNITS } from "#specs/generic-resources.ts";
import { MAX_LENGTHS } from "#specs/names.ts";
import { MAX_ADDRESS_POOLS } from "#specs/network/address-pools.ts";
import { MAX_ADDRESSES } from "#specs/network/attachment-text.ts";
import { MOST_LINK_LOCAL } from "#specs/network/attachments.ts";
import { PREFIX_LENGTHS } from "#specs/network/subnet.ts";
import { MAX_PEER_LENGTH, MAX_POLICY_PORTS } from "#specs/policy/rules.ts";
import { MAX_PATH_LENGTH, MAX_ROUTE_SOURCES } from "#specs/route/check.ts";
import { MAX_HOST_LENGTH } from "#specs/route/defaults.ts";
import { MAX_ROUTE_USERS } from "#specs/route/htpasswd.ts";
import { MAX_LENGTH as MAX_SCHEDULE } from "#specs/schedule.ts";
import { MAX_TASKS_BYTES } from "#specs/service.ts";
import { DAY_MS, MAX_REPLICAS, MIN_MEMORY } from "#specs/settings/table.ts";
import { MAX_READ_BYTES, MAX_DEPTH as MAX_STACK_DEPTH, STACK_LIMITS } from "#specs/stack/budget.ts";
import { MAX_NESTING } from "#specs/stack/interpolate.ts";
import { MAX_EXTENDED, MAX_INCLUDED } from "#specs/stack/load.ts";
import { MAX_CHAIN } from "#specs/stack/service/depends-on.ts";
import { MAX_DOCUMENTS } from "#specs/stack/yaml-syntax.ts";
import { MAX_LENGTH as MAX_TEMPLATE_OUTPUT } from "#specs/templates.ts";
import { MAX_PACKAGE_BYTES } from "#tsctl/host/package-file.ts";
import { MAX_SECRET_BYTES } from "#tsctl/output/ask-secret.ts";
import { FORMAT_BUDGET } from "#tsctl/output/template.ts";
import { MAX_FILE_BYTES } from "#tsctl/read-limited.ts";
import { MIN_FAILURES, PATIENCE_MS } from "#tsctl/service/crash-loops.ts";

type Unit = readonly [size: number, singular: string, plural?: string];

const SIZES: readonly Unit[] = [
  [2 ** 30, "GiB"],
  [2 ** 20, "MiB"],
  [1e6, "MB"],
  [2 ** 10, "KiB"],
  [1, "byte", "bytes"],
];

const DURATIONS: readonly Unit[] = [
  [86_400_000, "day", "days"],
  [3_600_000, "hour", "hours"],
  [60_000, "minute", "minutes"],
  [1_000, "s"],
  [1, "ms"],
];

const count = (value: number): string => value.toLocaleString("en-US");

/** Uses the largest unit that divides the value, so that no limit is rounded. */
const withUnit = (value: number, units: readonly Unit[]): string => {
  const [unitSize, singular, plural = singular] = units.find((unit) => value % unit[0] === 0) ?? units.at(-1)!;
  return `${count(value / unitSize)} ${value === unitSize ? singular : plural}`;
};

const size = (bytes: number): string => withUnit(bytes, SIZES);
const duration = (ms: number): string => withUnit(ms, DURATIONS);

const timeRange = (field: (typeof CLUSTER_TIMES)[number]["field"]): string => {
  const { min, max } = CLUSTER_TIMES.find((limit) => limit.field === field)!;
  return `${duration(min)} to ${duration(max)}`;
};

const prefixRange = (family: 4 | 6): string =>
  `/${PREFIX_LENGTHS[family].shortest} to /${PREFIX_LENGTHS[family].longest}`;

const HEAD = "| what | limit | notes |\n| --- | --- | --- |";

export const limitsPage = (): string => `# Limits

<!-- Generated by scripts/references.ts from the constants that enforce the limits. Do not edit. -->

The tables list the limits that tswarm enforces. A limit is a fixed maximum unless its row says otherwise. [Known
limitations](#known-limitations) lists what tswarm can't do, and [settings](settings.md) has the defaults of services.

## Names

${HEAD}
| name of a service | ${count(MAX_LENGTHS.service)} characters | in a stack, this includes the prefix \`STACK_\` |
| name of a secret, a config, or a network of the cluster | ${count(MAX_LENGTHS.object)} characters | |
| name of a standalone container | ${count(MAX_LENGTHS.container)} characters | |
| name of a [network of one node](networks.md#networks-of-one-node) | ${count(MAX_LENGTHS.local)} characters | |
| hostname of a container | ${count(MAX_HOSTNAME)} characters | after templates are expanded |
| name of a network interface or a bridge | ${count(MAX_IFNAME_BYTES)} characters | |
| key of a label | ${count(MAX_NAME)} characters | |

## Services and containers

${HEAD}
| replicas of a service | ${count(MAX_REPLICAS)} | |
| all settings of a service, container, network or node | ${size(MAX_SPEC_BYTES)} | |
| settings of all replicas of a service together | ${size(MAX_TASKS_BYTES)} | each task has a copy. Move large values into a config |
| one value, such as an environment variable or a seccomp profile | ${count(MAX_TEXT)} characters | |
| one direction of a [network policy](policy.md) | ${count(MAX_ENTRIES)} rules, ${count(MAX_POLICY_PORTS)} ports or ranges | a peer has at most ${MAX_PEER_LENGTH} characters |
| [routes](routes.md) of a service | ${count(MAX_ENTRIES)} | each has a host of at most ${MAX_HOST_LENGTH} characters, a path of ${MAX_PATH_LENGTH}, and ${MAX_ROUTE_SOURCES} allowed sources |
| certificates in the secret of a route | ${MAX_CHAIN_LENGTH} | with the key at most ${count(MAX_PEM_BYTES)} bytes |
| CA certificates for the ACME directory | ${count(ACME_LIMITS.caPem)} characters | its URL has at most ${count(ACME_LIMITS.directory)}, the email address ${ACME_LIMITS.email} |
| secret of a DNS provider or an external account | ${count(ACME_SECRET_LIMITS.bytes)} bytes | with up to ${ACME_SECRET_LIMITS.resolvers} resolvers, and a wait of ${count(ACME_SECRET_LIMITS.waitSeconds)} s |
| address of the [repository for backups](backups.md) | ${count(MAX_URL_LENGTH)} characters | its secret has at most ${count(MOST_VARIABLE_BYTES)} bytes, and each number of \`keep\` is at most ${count(MOST_KEPT)} |
| users of a route | ${count(MAX_ROUTE_USERS)} | bcrypt may have a cost of ${MAX_BCRYPT_COST} |
| [held requests](routes.md#held-requests) | ${count(HOLD.requests)} | for each node and port of a service, each for ${HOLD.seconds} s |
| trusted proxies | ${MAX_ROUTE_SOURCES} | |
| floating addresses | ${MAX_FLOATING_ADDRESSES} | |
| [address pools](networks.md#address-pools) of each family | ${MAX_ADDRESS_POOLS} | |
| interfaces under a network policy, on one node | ${count(MOST_LINKS)} | [connections and other limits](../design/policy-program.md#limits) |
| addresses that DNS names open for one container | ${count(MOST_ADDRESSES_PER_CONTAINER)} | the oldest make room |
| entries of a list, such as variables, labels, mounts or ports | ${count(MAX_ENTRIES)} | each port of a range is an entry |
| \`--format\` for one object | ${count(FORMAT_BUDGET.length)} characters, ${count(FORMAT_BUDGET.steps)} steps | with the texts that its functions create |
| output of all [templates](stack-files.md#templates) of a container | ${count(MAX_TEMPLATE_OUTPUT)} characters | |
| memory limit | at least ${size(MIN_MEMORY)} | \`--limit-memory\`, \`--memory\` |
| units of a [generic resource](devices.md#generic-resources) | ${count(MOST_UNITS)} | |
| [hooks](hooks.md) of each kind | ${count(MOST_HOOKS)} | |
| [bandwidth limit](bandwidth.md) | ${BANDWIDTH_BITS.least / 1e3}kbit to ${BANDWIDTH_BITS.most / 1e9}gbit | |
| [schedule](jobs.md#schedules) of a job | ${count(MAX_SCHEDULE)} characters | |
| stop grace period, drain timeout, and each duration of a health check | ${duration(DAY_MS)} | |
| interval of a [health check](health-checks.md) | at least ${duration(MIN_INTERVAL_MS)} | shorter intervals are raised to it |
| time for which a drain or an update [waits for a broken replica](updates.md#overlapping-changes) | ${duration(BROKEN_AFTER_MS)} | plus the start period of its health check |
| growth of the restart delay while tasks are rejected | up to ${duration(MAX_BACKOFF_MS)} | a longer \`--restart-delay\` still applies |
| time for which \`tsctl\` [waits for a failing service](updates.md#waiting-for-the-end) | ${duration(PATIENCE_MS)}, and at least ${count(MIN_FAILURES)} failures | \`--timeout\` changes it |
| ended tasks that are kept for each slot | ${count(CLUSTER_DEFAULTS.taskHistory)} by default | \`tsctl cluster update --task-history-limit\` changes it |

## Secrets and configs

${HEAD}
| content of a secret | ${size(MAX_FILE_SIZES.secret)} | |
| content of a config | ${size(MAX_FILE_SIZES.config)} | |

## Files and standard input of tsctl

${HEAD}
| text, such as a stack file, variables, a profile or a certificate | ${size(MAX_TEXT_FILE_BYTES)} | |
| lines of \`--env-file\` and \`--label-file\` | ${count(MAX_ENV_LINES)} | |
| password or key on standard input | ${size(MAX_SECRET_BYTES)} | |
| \`--package\` | ${size(MAX_PACKAGE_BYTES)} | |
| other files | ${size(MAX_FILE_BYTES)} | archives and backups are streamed, and have no limit |
| problems that an error shows | ${count(MAX_SHOWN_ISSUES)} | |

## Stack files

${HEAD}
| YAML of all files together | ${count(STACK_LIMITS.tokens)} tokens, of which ${count(STACK_LIMITS.signs)} are colons, dashes, commas or opening brackets | about 20,000 usual lines |
| content after aliases, variables, \`extends\`, env files and ranges are expanded | ${count(STACK_LIMITS.values)} values and ${count(STACK_LIMITS.characters)} characters | |
| one value with its variables | ${count(MAX_TEXT_FILE_BYTES)} characters | |
| all files that a stack names | ${size(MAX_READ_BYTES)} | a file counts each time that it is named |
| [shipped files](shipped-files.md) of a stack | ${count(SHIPPING_LIMITS.entries)} files and folders, ${size(SHIPPING_LIMITS.bytes)}, and ${size(SHIPPING_LIMITS.packedBytes)} after compression | |
| services | ${count(STACK_LIMITS.services)}, and ${count(MAX_CHAIN)} in a chain of \`depends_on\` | |
| documents in a file | ${count(MAX_DOCUMENTS)} | |
| nesting of lists and mappings, and of \`include\` | ${count(MAX_STACK_DEPTH)} levels | |
| files that a stack includes | ${count(MAX_INCLUDED)} | |
| services in a chain of \`extends\` | ${count(MAX_EXTENDED)} | |
| nesting of variables, as in \`\${A:-\${B}}\` | ${count(MAX_NESTING)} levels | |

## Networks and ports

${HEAD}
| prefix length of a subnet | IPv4: ${prefixRange(4)}. IPv6: ${prefixRange(6)} | \`tsctl network update --subnet-add\` adds a subnet to a full network |
| [injected faults](faults.md#limits) | 32 at a time, each for up to 24 hours | |
| range of [pinned addresses](ports.md#attachments) | ${count(MAX_ADDRESSES)} addresses | |
| link-local addresses of a container on a network | ${count(MOST_LINK_LOCAL)} | |
| removed containers whose addresses are remembered | the latest ${count(KEPT_NAMES)} | a new container with the same name gets these addresses |
| quarantine of a released address | ${duration(ADDRESS_QUARANTINE_MS)} | |
| ports that are chosen in mode \`ingress\` | ${FIRST_DYNAMIC} to ${LAST_DYNAMIC} | a port that you name can be outside of the range |
| ports that are chosen in mode \`host\` | ${HOST_PORTS.first} to ${HOST_PORTS.last} | a port that you name can be outside of the range |
| TCP port that can't be published | ${MANAGER_PORT} | the managers listen on it |
| UDP ports that can't be published | ${overlayPorts(CLUSTER_DEFAULTS.dataPathPort).join(", ")} | \`tsctl cluster init --data-path-port\` moves them |
| forwarded DNS queries in flight | ${count(MAX_IN_FLIGHT)} per node, ${count(MAX_FORWARDED)} per container | see [names](names.md#other-names) |
| wait for a [DHCP server](networks.md#addresses-from-the-lan) | ${duration(DHCP_LIMIT_MS)} | then the task fails |
| [flows](flows.md) that a node reports | ${count(MAX_FLOWS)} per second | further flows are left out |
| events about [denials](flows.md#denials), for one task | ${count(DENIAL_EVENTS.ofTask.burst)} at once, then one every ${duration(DENIAL_EVENTS.ofTask.everyMs)} | the same flow again after ${duration(DENIAL_EVENTS.repeatMs)} |
| events about denials, for one node | ${count(DENIAL_EVENTS.ofNode.burst)} at once, then one every ${duration(DENIAL_EVENTS.ofNode.everyMs)} | |
| denied flows that a node remembers | ${count(EARLIER_DENIALS.flows)} per service or container | for ${duration(EARLIER_DENIALS.ms)} after the last denial |
| addresses that a node reports | ${count(MOST_NODE_ADDRESSES)} | they count as \`nodes\` in policies |
| [traces](../design/tracing.md) of \`net why\` at the same time | ${count(TRACE_LIMITS.concurrent)} per node | each for at most ${duration(TRACE_LIMITS.longestMs)} |
| size of a trace | ${count(TRACE_LIMITS.places)} tasks and nodes, ${count(TRACE_LIMITS.flows)} probes | a node reports ${count(TRACE_LIMITS.observations)} observations, and watches ${count(TRACE_LIMITS.watchedConnections)} connections |
| servers outside that flows name | ${count(MAX_FLOW_HOSTS)} per service and node | further ones are added up as \`outside\` |

## Images, builds and volumes

${HEAD}
| layers of an image | ${count(MAX_LAYERS)} | a container can start only from about 150, because the kernel limits the options of a mount |
| attempts of a request to a registry, or of a push | ${count(MAX_ATTEMPTS)} | |
| pause that a registry can ask for | ${duration(MAX_RETRY_AFTER_MS)} | for a longer one, the pull fails at once |
| manifest, index or configuration from a registry | ${MAX_DOCUMENT_BYTES >> 20} MiB | |
| manifests read to find a platform in nested indexes | ${count(MAX_MANIFESTS)} | |
| time for a credential helper | ${duration(HELPER_LIMIT_MS)} | then it is skipped |
| silence of a registry during a pull | ${duration(MAX_SILENCE_MS)} | then the pull fails |
| disk space that unpacking leaves free | ${size(MAX_RESERVED_BYTES)}, or ${RESERVED_SHARE * 100}% of the disk if that is less | |
| size of a Dockerfile or \`.dockerignore\` | ${size(MAX_DOCKERFILE_BYTES)}, with \`tsctl\` or BuildKit's protocol ${size(MAX_TEXT_BYTES)} | |
| patterns of a \`.dockerignore\` | ${count(MAX_PATTERNS)} | |
| instructions of a Dockerfile | ${count(MAX_INSTRUCTIONS)} | |
| files of a context, or of one \`COPY\` | ${size(MAX_TREE_BYTES)} of names, about a million files. With BuildKit's protocol, half of that | |
| build cache of a node, without the layers that images have | ${CACHE_LIMITS.shareOfDisk * 100}% of the disk, at most ${size(CACHE_LIMITS.bytes)} and ${count(CACHE_LIMITS.records)} results | the least recently used ones are removed after a build |
| build context with BuildKit's protocol | ${size(MAX_CONTEXT_BYTES)} | |
| time to mount [another filesystem](volumes.md#other-filesystems) | ${duration(MOUNT_LIMIT_MS)} | then the task is rejected |
| recorded [owners](volumes.md#replicas) of a volume on a node | ${count(MAX_OWNERS)} | more replicas can share it |
| time to copy the files of an image into an empty volume | ${duration(COPY_LIMIT_MS)} | \`volume-nocopy\` skips the copy |
| images of a node that the managers know | ${MOST_COPY_BYTES >> 20} MiB of digests and names, about 20,000 images. \`node inspect\` and the dashboard show some hundred | the agent logs a warning, and only the used and the newest of the others are known |
| images that a tag remembers | ${count(MOST_IMAGES_OF_TAG)} | older ones are not removed automatically |
| volumes of a node that the managers record | ${count(MOST_RECORDED_VOLUMES)} | of further ones, they record only those that services use. That is a [finding](findings.md#volumes_unknown) |
| volumes in the description of a node | ${count(MAX_REPORTED.volumes)}, fewer if their names are long | \`tsctl node inspect\` leaves out those that were used longest ago |

## Logs and events

${HEAD}
| [log](logs.md) of a container on its node | ${count(LOG_LIMITS.files)} files of ${size(LOG_LIMITS.maxBytes)} by default | \`--log-opt max-file\` and \`max-size\` change it |
| line that a log driver sends | ${size(MAX_FORWARDED_LINE)} | longer lines are sent in parts |
| [events](events.md) that the managers keep | ${count(KEPT_EVENTS)} or more | |
| past events that a node keeps for \`docker events\` | ${count(MOST_EVENTS)} | |

## Nodes

${HEAD}
| heartbeat period | ${timeRange("heartbeatMs")} | \`tsctl cluster update --dispatcher-heartbeat\` sets it |
| heartbeat period in a large cluster | at least ${duration(PERIOD_MS_PER_NODE)} for each node | |
| silence after which a node is [down](node-states.md) | ${count(MISSED_PERIODS)} heartbeat periods, ${duration(MISSED_PERIODS * CLUSTER_DEFAULTS.heartbeatMs)} by default | less if other nodes confirm that its host is lost |
| time after which the tasks of a down node are orphaned | ${duration(ORPHAN_AFTER_MS)} | their addresses are released then |
| validity of a node's certificate | ${timeRange("certValidityMs")} | \`tsctl cluster update --cert-expiry\` sets it |
| deadline of a drain | ${duration(MAX_DRAIN_MS)} | \`tsctl node update --deadline\` sets it |
| standalone containers that a [worker](containers.md#on-workers) can create | ${count(WORKER_LIMITS.containers)} | they can use half of the addresses of a shared network |
| networks that a worker can create | ${count(WORKER_LIMITS.networks)}, each with ${count(WORKER_LIMITS.subnets)} subnets | |
| settings of a container or network that a worker creates | ${size(WORKER_LIMITS.bytes)} | |

## Requests

${HEAD}
| request to the gRPC API | ${size(MAX_REQUEST_BYTES)} | |
| response of the gRPC API | ${size(MAX_RESPONSE_BYTES)} | tsctl and Docker's clients get a longer list in [several responses](compatibility.md#older-clients) |
| a [datastore](etcd.md) | ${MAX_ENDPOINTS} addresses, a prefix of ${MAX_PREFIX_LENGTH} characters, ${size(MAX_TLS_FILE_BYTES)} in each file | |
| releases that are kept for each stack | ${RELEASE_LIMITS.defaultCount} by default, at most ${RELEASE_LIMITS.count} | \`tsctl cluster update --release-history-limit\` changes it. The last release that has succeeded is always kept |
| specs and configs in the history of a stack | ${size(RELEASE_LIMITS.bytes)} | the oldest releases are deleted |
| message of a release | ${size(RELEASE_LIMITS.messageBytes)} | |
| cluster state that one request changes | ${size(MAX_PROPOSAL_BYTES)} | a stack is deployed in one request, with its secrets and configs |
| versions of the [Engine API](docker.md) | ${versionText(OLDEST_VERSION)} to ${versionText(NEWEST_VERSION)} | |
| JSON body of a request to the Engine API | ${size(MAX_JSON_BYTES)} | |
| connections to \`docker-ro.sock\`, and to \`--docker-addr\` | ${count(MAX_DOCKER_CONNECTIONS)} each | |
| connections to a [dashboard for a team](dashboard.md#for-a-team) | ${count(MAX_VIEWER_CONNECTIONS)}, and ${count(MAX_OF_CLIENT)} per client | |

## Known limitations

### Cluster

- Nodes need Linux, and the agent runs as root. There are no plugins.
- Whoever can use the socket of a manager controls all nodes, see [security](security.md). [Users](users.md) have three fixed roles, and no quotas.
  A cluster has up to ${count(USER_LIMITS.users)} users, each with up to ${USER_LIMITS.stacks} stacks and ${USER_LIMITS.grants} grants.
- A cluster has up to ${ALERT_LIMITS.receivers} receivers of [alerts](alerts.md) and ${ALERT_LIMITS.silences} silences. A URL has up to ${count(ALERT_LIMITS.urlLength)} characters, \`--for\` is at most a day, and a silence at most a year.
  A receiver has up to ${ALERT_LIMITS.stacks} stacks, ${ALERT_LIMITS.queue} queued messages and ${ALERT_LIMITS.open} open alerts. Further findings share one alert.
- A cluster with two managers needs both for every change. Use one, three or five.
- Running tasks don't move to a new node until you [rebalance](node-states.md#rebalancing).
- Volumes are not replicated, so a task [waits for the node](volumes.md) that has its data. The file of \`tsctl cluster backup\`
  contains no volumes, unlike [backups with restic](backups.md).

### Networks

- Overlays are not encrypted unless you create them with \`--opt encrypted\`, see [isolation](networks.md#isolation).
- The first lookups [without the agent](names.md#without-the-agent) wait a second or two. On an overloaded host, that can exceed the 5 s that musl waits.
- A container on an overlay or a bridge can only send from its own addresses, so keepalived and similar programs don't work.
- \`port-forward\` carries only TCP, and up to 1,024 connections. The filter of \`net capture\` has at most 4,096 characters, and
  can't name services. The [guide](../guides/inspect-traffic.md) has the default limits of a capture.
- \`net why\` examines [a sample](../guides/cannot-reach.md#what-is-not-examined) of the tasks of large services.
  It sends its own probes, so it can miss a fault of one source port or request. For an unusual fault, it may name a wrong cause.
- Published ports have no userland proxy, so a server that listens only on 0.0.0.0 refuses IPv6 clients. Routes do accept them.
- A service's first \`allow_from\` [resets open connections](policy.md#published-ports) from containers to its published ports, even allowed ones.
- On macvlan and ipvlan, \`allow_to\` stops raw packets only in containers that were started with it.
- Only one node can be behind each public address of a [NAT gateway](networks.md#nodes-behind-nat).
- If a node advertises a loopback address, \`host-gateway\` doesn't reach it from a container that is only on overlays.

### Containers and builds

- \`docker run\` on a worker gets no images from other nodes.
- The files that a container writes have no size limit.
- Reserved memory only guides the scheduler. In Docker, \`--memory-reservation\` is a soft limit of the kernel.
- \`exec\` fails in a container whose first thread has ended while others still run (\`pthread_exit\`), because crun refuses it.
- The \`/etc/hostname\`, \`/etc/hosts\` and \`/etc/resolv.conf\` of a container are written when it starts. \`cp\` can't read them
  before the first start.
- \`/proc/self/mountinfo\` of a container does not contain the id that Docker's clients show. A program that looks for its own
  container must use its hostname.
- A container that is renamed keeps its former name in the variable \`ALIAS_NAME\` of its links until it is restarted.
- A build that fails keeps none of its stages as images.

[Docker's clients](docker.md#differences) and [stack files](stack-files.md#compared-with-docker) list the differences from Docker.
`;
