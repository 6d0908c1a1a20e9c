// The servers of one HAProxy process. A removed server is disabled at once, and deleted when nothing uses it any more.
import { withPort } from "#base/text/host-port.ts";
import { backendsOf, poolOf, serverOptions } from "./config.ts";
import type { Pool } from "./desired.ts";
import { type Ask, rowsOf, run } from "./runtime-api.ts";

export class Servers {
  readonly #ask: Ask;
  /** Addresses with ports, by backend and name. */
  readonly #enabled = new Map<string, Map<string, string>>();
  /** As "backend/name". */
  readonly #disabled = new Set<string>();

  /** The disabled servers of tasks to which connections may be left, by address with port. */
  readonly #draining = new Map<string, Set<string>>();

  constructor(ask: Ask) {
    this.#ask = ask;
  }

  /** Returns the pools that have servers. */
  async read(): Promise<number[]> {
    this.#enabled.clear();
    this.#disabled.clear();
    this.#draining.clear();
    for (const row of rowsOf(await this.#ask("show servers state"))) {
      if (Number.isNaN(poolOf(row.be_name!))) continue;
      const address = withPort(row.srv_addr!, Number(row.srv_port));
      if (row.srv_admin_state === "0") this.#enabledIn(row.be_name!).set(row.srv_name!, address);
      else this.#noteDisabled(`${row.be_name}/${row.srv_name}`, address);
    }
    return [...this.#enabled.keys()].map(poolOf);
  }

  async add(pool: number, wanted: Pool | undefined): Promise<void> {
    if (wanted === undefined) return;
    for (const backend of backendsOf(pool, wanted.protocol))
      for (const [name, address] of wanted.servers) {
        if (this.#enabledIn(backend).has(name)) continue;
        const server = `${backend}/${name}`;
        if (!this.#disabled.delete(server))
          await run(
            this.#ask,
            `add server ${server} ${address} ${serverOptions(backend, wanted.protocol)}`,
            /New server registered/,
          );
        await run(this.#ask, `enable server ${server}`);
        this.#enabledIn(backend).set(name, address);
      }
  }

  /** Requests in progress continue. Shared connections are closed when they are idle. For the others, see `takeIdle`. */
  async disableOthers(pool: number, wanted: Pool | undefined): Promise<void> {
    for (const backend of [...backendsOf(pool), ...backendsOf(pool, "tls")])
      for (const [name, address] of this.#enabledIn(backend)) {
        if (wanted?.servers.has(name)) continue;
        await run(this.#ask, `disable server ${backend}/${name}`);
        this.#enabledIn(backend).delete(name);
        this.#noteDisabled(`${backend}/${name}`, address);
      }
  }

  get hasDisabled(): boolean {
    return this.#disabled.size > 0;
  }

  /** `del server` only promises to look for connections. A request between two attempts has none, but refers to its server. */
  async deleteUnused(): Promise<void> {
    const streams = (await this.#ask("show sess")).matchAll(/ be=(\S+) srv=(\S+)/g);
    const used = new Set(streams.map(([, backend, name]) => `${backend}/${name}`));
    for (const row of rowsOf(await this.#ask("show servers conn")))
      if (row.used_cur !== "0") used.add(row["bkname/svname"]!);
    for (const server of this.#disabled)
      if (!used.has(server) && /Server deleted/.test(await this.#ask(`del server ${server}`)))
        this.#disabled.delete(server);
  }

  get isDraining(): boolean {
    return this.#draining.size > 0;
  }

  /**
   * The addresses of removed tasks that have no request any more, but still a connection. HAProxy keeps one that belongs to a
   * client for as long as that client stays. Each address is returned once.
   */
  async takeIdle(): Promise<Set<string>> {
    const idle = new Set<string>();
    const backends = new Set(
      this.#draining.values().flatMap((servers) => servers.values().map((name) => name.split("/")[0]!)),
    );
    const [requested, connected] = [new Set<string>(), new Set<string>()];
    for (const backend of backends) {
      for (const row of rowsOf(await this.#ask(`show stat ${backend} 4 -1`), ","))
        if (row.scur !== "0") requested.add(`${row.pxname}/${row.svname}`);
      for (const row of rowsOf(await this.#ask(`show servers conn ${backend}`)))
        if (row.used_cur !== "0") connected.add(row["bkname/svname"]!);
    }
    for (const [address, servers] of this.#draining) {
      if (servers.values().some((server) => requested.has(server))) continue;
      this.#draining.delete(address);
      if (servers.values().some((server) => connected.has(server))) idle.add(address);
    }
    // Another route may lead to the same task, or the task may be back.
    if (idle.size > 0)
      for (const servers of this.#enabled.values()) for (const address of servers.values()) idle.delete(address);
    return idle;
  }

  #noteDisabled(server: string, address: string): void {
    this.#disabled.add(server);
    this.#draining.set(address, (this.#draining.get(address) ?? new Set<string>()).add(server));
  }

  #enabledIn(backend: string): Map<string, string> {
    if (!this.#enabled.has(backend)) this.#enabled.set(backend, new Map());
    return this.#enabled.get(backend)!;
  }
}
