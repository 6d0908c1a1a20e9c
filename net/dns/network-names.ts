// The names on one network. All containers on the network share them. An update only compares the lists of services.
// The names of added and removed services are indexed when the next query arrives. Several services may have the same
// name. Which of them answers depends on the client, see zone.ts.
//
// For a service S (full name, name within its stack, aliases):
//   S                                     the service: its virtual address, or every backend in mode dnsrr
//   tasks.S                               every backend
//   peers.S                               every task, also those that are no backends because they start or are unhealthy
//   <slot>.S, S.<slot>                    one task; a backend if the slot has one
//   <container name>, <task id>, <first 12 characters of it>   one task; the last is the container's default hostname
//   <short id in Docker's form>           one task; the default hostname if a client of Docker has created it
import { nameKey } from "#base/text/same-name.ts";
import type { DnsBackend, DnsService } from "#net/model/dns.ts";
import { KIND, type Kind } from "#net/model/name-precedence.ts";

export type Holder = {
  readonly kind: Kind;
  readonly service: DnsService;
  /** undefined: the service's virtual address. */
  readonly backends: readonly DnsBackend[] | undefined;
  /** The name stands for these tasks, whether or not they are healthy. */
  readonly ignoresHealth?: boolean;
  /** Only containers of the service's stack know the name. */
  readonly isPrivate?: boolean;
};
/**
 * Undefined: the name has nothing to do with this network. Empty: it is derived from a name on it, such as `tasks.web`,
 * but unused.
 */
export type Holders = readonly Holder[] | undefined;

const HOSTNAME_LENGTH = 12;

export class NetworkNames {
  readonly #names = new Map<string, Holder[]>();
  readonly #pointers = new Map<string, Pointer[]>();
  readonly #slots = new WeakMap<DnsService, ReadonlyMap<string, DnsBackend[]>>();
  #indexed: ReadonlySet<DnsService> = new Set();
  #services: ReadonlySet<DnsService> = this.#indexed;
  #version = 0;

  /** Increases with each update. */
  get version(): number {
    return this.#version;
  }

  /** Replaces the services. They are compared by identity, so a changed service must be a new object. */
  update(services: Iterable<DnsService>): void {
    this.#services = new Set(services);
    this.#version++;
  }

  /**
   * The services or backends with a name. `name` is in lower case and without the network's name.
   * @param stack that of the client
   */
  find(name: string, stack = ""): Holders {
    this.#index();
    const held = this.#held(name, stack);
    if (held === undefined) return this.#derived(name, stack);
    if (held.some(({ service }) => !service.isContainer)) return held;
    // A container can be called `web.1` or `tasks.web`, but these names belong to a service `web`.
    return this.#derived(name, stack, true) ?? held;
  }

  /** The names for an address, without the network's name. */
  pointers(address: string): readonly string[] {
    this.#index();
    return this.#pointers.get(address)?.map((p) => p.name) ?? [];
  }

  #held(name: string, stack: string): Holders {
    const held = this.#names.get(name);
    if (!held?.some(({ isPrivate }) => isPrivate)) return held;
    const known = held.filter(({ isPrivate, service }) => !isPrivate || service.stack === stack);
    return known.length > 0 ? known : undefined;
  }

  #derived(name: string, stack: string, isOfService = false): Holders {
    for (const { base, tasks } of derivations(name)) {
      const holders = this.#held(base, stack) ?? [];
      const bases = holders.filter((h) => h.kind !== KIND.DERIVED && !(isOfService && h.service.isContainer));
      if (bases.length === 0) continue;
      return bases.flatMap(({ service }) => {
        const backends = this.#select(service, tasks);
        return backends ? [{ kind: KIND.DERIVED, service, backends, ignoresHealth: tasks !== "tasks" }] : [];
      });
    }
    return undefined;
  }

  /** @param tasks as in `Derivation` */
  #select(service: DnsService, tasks: string): readonly DnsBackend[] | undefined {
    if (tasks === "tasks") return service.backends;
    if (tasks === "peers") return peersOf(service);
    let slots = this.#slots.get(service);
    if (!slots) {
      const bySlot = (list: readonly DnsBackend[] = []) => Map.groupBy(list, ({ slot }) => slot);
      // During an update with the order start-first, the name stays with the task that serves.
      slots = new Map([...bySlot(service.unready), ...bySlot(service.backends)]);
      this.#slots.set(service, slots);
    }
    return slots.get(tasks);
  }

  #index(): void {
    const [before, now] = [this.#indexed, this.#services];
    if (before === now) return;
    this.#indexed = now;
    for (const service of before) {
      if (now.has(service)) continue;
      for (const [name] of namesOf(service)) drop(this.#names, name, service);
      for (const [address] of pointersOf(service)) drop(this.#pointers, address, service);
    }
    for (const service of now) {
      if (before.has(service)) continue;
      for (const [name, holder] of namesOf(service)) hold(this.#names, name, holder);
      for (const [address, name] of pointersOf(service)) hold(this.#pointers, address, { service, name });
    }
  }
}

type Pointer = { readonly service: DnsService; readonly name: string };
type Held = { readonly service: DnsService };

const hold = <T extends Held>(map: Map<string, T[]>, key: string, value: T): void => {
  const present = map.get(key);
  if (present) present.push(value);
  else map.set(key, [value]);
};

const drop = <T extends Held>(map: Map<string, T[]>, key: string, service: DnsService): void => {
  const rest = map.get(key)?.filter((held) => held.service !== service) ?? [];
  if (rest.length > 0) map.set(key, rest);
  else map.delete(key);
};

const isSlot = (label: string): boolean => /^\d{1,9}$/.test(label);

const peersOf = ({ backends, unready = [] }: DnsService): readonly DnsBackend[] => [...backends, ...unready];

/** `tasks`: "tasks", "peers" or the number of a slot. */
type Derivation = { readonly base: string; readonly tasks: string };

/** The ways to read a name as `tasks.S`, `<slot>.S`, `S.<slot>` or `peers.S`, in the order of their precedence. */
const derivations = (name: string): Derivation[] => {
  const [first, last] = [name.indexOf("."), name.lastIndexOf(".")];
  if (first < 0) return [];
  const prefixed = { base: name.slice(first + 1), tasks: name.slice(0, first) };
  if (prefixed.tasks === "tasks" || isSlot(prefixed.tasks)) return [prefixed];
  const suffixed = { base: name.slice(0, last), tasks: name.slice(last + 1) };
  // A service may be called `peers`, or `peers.db`.
  return [...(isSlot(suffixed.tasks) ? [suffixed] : []), ...(prefixed.tasks === "peers" ? [prefixed] : [])];
};

function* namesOf(service: DnsService): Generator<[name: string, holder: Holder]> {
  const { name, stack, backends } = service;
  const kinds = new Map<string, Kind>();
  for (const alias of service.aliases) kinds.set(nameKey(alias), KIND.ALIAS);
  kinds.set(nameKey(name), KIND.NAME);
  const short = stack !== "" && name.startsWith(`${stack}_`) ? nameKey(name.slice(stack.length + 1)) : undefined;
  if (short !== undefined) kinds.set(short, KIND.NAME);
  const own = service.mode === "vip" ? undefined : backends;
  for (const [base, kind] of kinds)
    yield [
      base,
      { kind, service, backends: own, ...(service.hasPrivateName && base === short && { isPrivate: true }) },
    ];
  for (const backend of peersOf(service)) {
    const holder = { kind: KIND.DERIVED, service, backends: [backend], ignoresHealth: true } as const;
    const { taskId, containerId = "" } = backend;
    for (const extra of new Set([nameKey(backend.name), taskId, taskId.slice(0, HOSTNAME_LENGTH), containerId])) {
      // Names like "web.3" are not indexed: `#derived` recognises them.
      if (extra !== "" && !kinds.has(extra) && extra !== `${nameKey(name)}.${backend.slot}`) yield [extra, holder];
    }
  }
}

function* pointersOf(service: DnsService): Generator<[address: string, name: string]> {
  if (service.mode === "vip") for (const address of some(service.vip4, service.vip6)) yield [address, service.name];
  for (const backend of peersOf(service))
    for (const address of some(backend.ipv4, backend.ipv6)) yield [address, backendName(service, backend)];
}

export const some = (...addresses: string[]): string[] => addresses.filter((a) => a !== "");

/**
 * The name of a backend. It is unique if the backend has a slot or a container name, otherwise it is that of the
 * service.
 */
export const backendName = (service: DnsService, backend: DnsBackend): string =>
  backend.name !== "" ? backend.name : backend.slot === "" ? service.name : `${service.name}.${backend.slot}`;
