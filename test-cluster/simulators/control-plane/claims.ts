// Checks that each address, port and VNI has one owner, and that released addresses are quarantined. The owners are
// tracked separately from the state's own indexes, only from its events.
import { homeOf } from "#control-plane/state/keys.ts";
import type { StateEvent, TableName, Tables } from "#control-plane/state/types.ts";
import { type Network, type Node, PortMode, type Service, type Task, TaskState } from "#proto/gen/types.ts";

/** How long a released address must stay in quarantine: docs/design/state.md, invariant 3. */
const QUARANTINE_MS = 10_000;

/** `slot` is the service's slot for a task. An address may return to the same slot without quarantine. */
type Claim = { readonly key: string; readonly owner: string; readonly slot: string };

const bare = (address: string): string => address.split("/")[0]!;

const ofTask = (task: Task): Claim[] => {
  if ((task.status?.state ?? 0) > TaskState.TASK_RUNNING) return [];
  // A container inherits the addresses of the last one with its name on its node.
  const slot = task.serviceId === "" ? `${homeOf(task)}/${task.name}` : `${task.serviceId}.${task.slot}`;
  return task.attachments.flatMap(({ networkId, ipv4, ipv6 }) =>
    [ipv4, ipv6]
      .filter((address) => address !== "")
      .map((address) => ({ key: `${networkId} ${bare(address)}`, owner: `task ${task.id}`, slot })),
  );
};

const ofService = (service: Service): Claim[] => {
  const owner = `service ${service.id}`;
  const vips = service.vips.flatMap(({ networkId, ipv4, ipv6 }) =>
    [ipv4, ipv6].filter((a) => a !== "").map((a) => ({ key: `${networkId} ${a}`, owner, slot: owner })),
  );
  const ports = service.pendingDelete
    ? []
    : service.ports
        .filter((port) => port.mode === PortMode.INGRESS)
        .map((port) => ({ key: `port ${port.protocol}/${port.published}`, owner, slot: owner }));
  return [...vips, ...ports];
};

const ofNetwork = (network: Network): Claim[] => {
  const owner = `network ${network.id}`;
  const held: Claim[] = network.vni === 0 ? [] : [{ key: `vni ${network.vni}`, owner, slot: owner }];
  for (const { gateway } of network.subnets)
    if (gateway !== "") held.push({ key: `${network.id} ${bare(gateway)}`, owner, slot: owner });
  return held;
};

const ofNode = ({ id, ingress }: Node): Claim[] =>
  [ingress?.ipv4 ?? "", ingress?.ipv6 ?? ""]
    .filter((address) => address !== "")
    .map((address) => ({ key: `${ingress!.networkId} ${address}`, owner: `node ${id}`, slot: id }));

const claimsOf = (table: TableName, object: Tables[TableName] | undefined): Claim[] => {
  if (object === undefined) return [];
  if (table === "task") return ofTask(object as Task);
  if (table === "service") return ofService(object as Service);
  if (table === "node") return ofNode(object as Node);
  return table === "network" ? ofNetwork(object as Network) : [];
};

/** A container that never had a node has not used its addresses, so its successor may get any node. */
const mayInherit = (slot: string, former: string): boolean =>
  slot === former || (former.startsWith("/") && slot.endsWith(former));

const isAddress = (key: string): boolean => !key.startsWith("port ") && !key.startsWith("vni ");

export class ClaimChecks {
  readonly #owners = new Map<string, Claim>();
  /** The released addresses in quarantine. */
  readonly #quarantined = new Map<string, { readonly at: number; readonly slot: string }>();
  readonly #violate: (property: string, detail: string) => void;

  constructor(violate: (property: string, detail: string) => void) {
    this.#violate = violate;
  }

  /** Call this for each committed command. `time` is the command's time in ms. */
  update(events: readonly StateEvent[], time: number): void {
    const claimed = new Map(
      events
        .flatMap(({ table, object, action }) => (action === "remove" ? [] : claimsOf(table, object)))
        .map((held) => [held.key, held]),
    );
    for (const event of events) this.#release(event, events, claimed, time);
    for (const event of events)
      if (event.table === "lease" && event.action === "remove") this.#checkQuarantineEnd(event.object, claimed, time);
    for (const [key, held] of claimed) {
      const other = this.#owners.get(key);
      if (other !== undefined && other.owner !== held.owner)
        this.#violate("one owner of each address, port and VNI", `${key}: ${other.owner} and ${held.owner}`);
      this.#owners.set(key, held);
      const quarantine = this.#quarantined.get(key);
      if (quarantine !== undefined && !mayInherit(held.slot, quarantine.slot))
        this.#violate(
          "a released address is quarantined",
          `${key}: reused by ${held.owner} after ${time - quarantine.at} ms`,
        );
      this.#quarantined.delete(key);
    }
  }

  #release(
    { table, object, previous }: StateEvent,
    events: readonly StateEvent[],
    claimed: ReadonlyMap<string, Claim>,
    time: number,
  ): void {
    const isRemoved = (networkId: string): boolean =>
      events.some((e) => e.table === "network" && e.action === "remove" && e.object.id === networkId);
    for (const { key, slot, owner } of claimsOf(table, previous)) {
      this.#owners.delete(key);
      const next = claimed.get(key);
      if (next?.owner === owner || !isAddress(key)) continue;
      const [networkId = "", address = ""] = key.split(" ");
      if (isRemoved(networkId)) continue;
      if (next === undefined && !events.some((e) => e.table === "lease" && e.object.id === `${networkId}/${address}`))
        this.#violate("a released address is quarantined", `${key}: not quarantined when ${owner} released it`);
      this.#quarantined.set(key, { at: time, slot });
    }
    if (table === "network" && isRemoved(object.id))
      for (const key of this.#quarantined.keys()) if (key.startsWith(`${object.id} `)) this.#quarantined.delete(key);
  }

  #checkQuarantineEnd(
    { networkId, address }: Tables["lease"],
    claimed: ReadonlyMap<string, Claim>,
    time: number,
  ): void {
    const key = `${networkId} ${address}`;
    const quarantine = this.#quarantined.get(key);
    // An early end is allowed if the address is reused in the same command. `update` then checks that it returns to the
    // same slot.
    if (quarantine === undefined || (time - quarantine.at < QUARANTINE_MS && claimed.has(key))) return;
    if (time - quarantine.at < QUARANTINE_MS)
      this.#violate("a released address is quarantined", `${key}: quarantine ended after ${time - quarantine.at} ms`);
    this.#quarantined.delete(key);
  }
}
