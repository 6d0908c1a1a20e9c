// Renders operations as text that resembles the commands of iproute2, for logs, reports and golden files.

import { firstOf } from "#base/errors.ts";
import {
  type EspPolicy,
  espPolicyKey,
  espPortKey,
  espStateKey,
  MAIN_TABLE,
  markText,
  type QueueState,
  type RuleState,
} from "#net/model/host-state.ts";
import type { WireGuardChange } from "#net/model/wireguard.ts";
import { type BackendSetChange, backendsOf } from "#net/plan/nat/backend-sets.ts";
import type { LinkChange, NetOp, NewLink } from "#net/plan/op.ts";

export const renderWireGuard = ({ device, put, remove }: WireGuardChange): string => {
  const own = device ? [`key ${device.key.publicKey} and port ${device.port}`] : [];
  const peers = put.map(({ allowedIps, endpoint }) => `peer ${allowedIps[0]}${endpoint && ` at ${endpoint}`}`);
  return firstOf([...own, ...peers, ...remove.map((key) => `no peer ${key}`)], "more").join(", ");
};

/** One operation as one line, without a line break. */
export const render = (op: NetOp): string => {
  const where = op.ns === "" ? "host" : op.ns;
  switch (op.op) {
    case "netns-add":
    case "netns-del":
      return `${where}: ${commandOf(op.op)}`;
    case "sysctl-set":
      return `${where}: sysctl ${op.key}=${op.value}`;
    case "link-add":
      return `${where}: link add ${op.name} ${renderNewLink(op.link)}`;
    case "link-del":
      return `${where}: link del ${op.name}`;
    case "link-set":
      return `${where}: link set ${op.name} ${renderChange(op.change)}`;
    case "link-up":
      return `${where}: link set ${op.name} up`;
    case "wireguard-set":
      return `${where}: wg set ${op.link} ${renderWireGuard(op)}`;
    case "queue-set":
      return `${where}: queue set dev ${op.link} ${renderQueue(op.queue)}`;
    case "policer-set":
      return `${where}: policer set dev ${op.link} ${op.policer.rateBits}bit`;
    case "redirect-add":
      return `${where}: redirect add dev ${op.link} to ${op.to}`;
    case "dns-filter-set":
      return `${where}: DNS filter set dev ${op.link}`;
    case "tunnel-filters-set":
      return `${where}: tunnel filters set dev ${op.link}`;
    case "stamp-set":
    case "stamp-del":
    case "queue-del":
    case "policer-del":
    case "redirect-del":
      return `${where}: ${commandOf(op.op)} dev ${op.link}`;
    case "addr-add":
    case "addr-del":
      return `${where}: ${commandOf(op.op)} ${op.address} dev ${op.link}`;
    case "route-restore":
      return `${where}: ${commandOf(op.op)} ${op.destination} dev ${op.link}`;
    case "route-set":
    case "route-del":
      return `${where}: ${commandOf(op.op)} ${op.destination}${op.via === "" ? "" : ` via ${op.via}`} ${op.link ? `dev ${op.link}` : "unreachable"}${op.table === MAIN_TABLE ? "" : ` table ${op.table}`}`;
    case "rule-add":
    case "rule-del":
      return `${where}: ${commandOf(op.op)} priority ${op.priority} from ${op.from || (op.family === 4 ? "0.0.0.0/0" : "::/0")}${selectorsOf(op)} lookup ${op.table}`;
    case "esp-state-add":
    case "esp-state-del":
      return `${where}: ${commandOf(op.op)} ${espStateKey(op)}`;
    case "esp-port-open":
    case "esp-port-close":
      return `${where}: ${commandOf(op.op)} ${espPortKey(op)}`;
    case "esp-policy-del":
      return `${where}: esp policy del ${espPolicyKey(op)}`;
    case "esp-policy-set":
      return `${where}: esp policy set ${espPolicyKey(op)} ${renderRequirement(op)}`;
    case "neigh-set":
    case "neigh-del":
      return `${where}: ${commandOf(op.op)} ${op.ip} lladdr ${op.mac} dev ${op.link}`;
    case "fdb-set":
    case "fdb-del":
      return `${where}: ${commandOf(op.op)} ${op.mac} dev ${op.link} ${op.vtep === "" ? "master static" : `dst ${op.vtep}`}`;
    case "nft-set":
      return `${where}: nft ${op.replaces ? "replace" : "set"} ${op.digest}`;
    case "nft-backends":
      return `${where}: nft backends ${op.changes.map(renderBackendChange).join(", ")}`;
    case "nft-senders":
    case "nft-nodes":
      return `${where}: ${op.op.replace("-", " ")} ${[...op.added.map((s) => `+ ${s}`), ...op.removed.map((s) => `- ${s}`)].join(" ")}`;
    case "nft-del":
      return `${where}: nft del`;
  }
};

/** For example "vip_10_1_0_100 + 10.1.0.9 - 10.1.0.2". */
const renderBackendChange = (change: BackendSetChange): string => {
  const { added, removed } = backendsOf(change);
  const name = change.vip === undefined ? change.set.name : `${change.set.name} (${change.vip})`;
  return [name, ...added.map((b) => `+ ${b}`), ...removed.map((b) => `- ${b}`)].join(" ");
};

export const renderQueue = ({ bytesPerSecond, limitBytes }: QueueState): string =>
  `rate ${bytesPerSecond * 8}bit limit ${limitBytes}b`;

const commandOf = (name: string): string => name.replaceAll("-", " ");

/** What an IPsec policy does with its packets. */
export const renderRequirement = ({ requires }: EspPolicy): string => {
  if (requires === undefined) return "block";
  return `require reqid ${requires.reqid}${requires.spi === 0 ? "" : ` spi 0x${requires.spi.toString(16)}`}`;
};

const renderNewLink = (link: NewLink): string => {
  const common = [`mtu ${link.mtuBytes}`];
  if (link.mac !== "") common.push(`address ${link.mac}`);
  if ("master" in link && link.master !== "") common.push(`master ${link.master}`);
  if (link.kind === "veth") {
    const { ns, name, mac } = link.peer;
    common.push(`peer ${name} netns ${ns === "" ? "host" : ns}${mac === "" ? "" : ` address ${mac}`}`);
  }
  if (link.kind === "vxlan") common.push(`id ${link.vxlan.vni} local ${link.vxlan.local} dstport ${link.vxlan.port}`);
  if ("upper" in link) common.push(`link ${link.upper.lower} mode ${link.upper.mode}`);
  return `type ${link.kind} ${common.join(" ")}`;
};

const renderChange = (change: LinkChange): string => {
  const parts: string[] = [];
  if (change.mtuBytes !== undefined) parts.push(`mtu ${change.mtuBytes}`);
  if (change.mac !== undefined) parts.push(`address ${change.mac}`);
  if (change.master !== undefined) parts.push(change.master === "" ? "nomaster" : `master ${change.master}`);
  if (change.isolated !== undefined) parts.push(`isolated ${change.isolated ? "on" : "off"}`);
  if (change.hairpin !== undefined) parts.push(`hairpin ${change.hairpin ? "on" : "off"}`);
  if (change.noBroadcast !== undefined) parts.push(`bcast_flood ${change.noBroadcast ? "off" : "on"}`);
  if (change.noLearning !== undefined) parts.push(`learning ${change.noLearning ? "off" : "on"}`);
  if (change.noFlood !== undefined) parts.push(`flood ${change.noFlood ? "off" : "on"}`);
  if (change.alias !== undefined) parts.push(`alias ${change.alias}`);
  return parts.join(" ");
};

const selectorsOf = (rule: RuleState): string =>
  [
    rule.tos === undefined ? "" : ` tos 0x${rule.tos.toString(16)}`,
    rule.mark === 0 ? "" : ` fwmark ${markText(rule)}`,
    rule.inputName === undefined ? "" : ` iif ${rule.inputName}`,
  ].join("");
