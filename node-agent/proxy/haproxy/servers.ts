// The servers of one HAProxy process. A removed server is disabled at once, and deleted when nothing uses it any more.
import { backendsOf, poolOf, serverOptions } from "./config.ts";
import type { Pool } from "./desired.ts";
import { type Ask, rowsOf, run } from "./runtime-api.ts";

export class Servers {
  readonly #ask: Ask;
  /** Names by backend. */
  readonly #enabled = new Map<string, Set<string>>();
  /** As "backend/name". */
  readonly #disabled = new Set<string>();

  constructor(ask: Ask) {
    this.#ask = ask;
  }

  /** Returns the pools that have servers. */
  async read(): Promise<number[]> {
    this.#enabled.clear();
    this.#disabled.clear();
    for (const row of rowsOf(await this.#ask("show servers state"))) {
      if (Number.isNaN(poolOf(row.be_name!))) continue;
      if (row.srv_admin_state === "0") this.#enabledIn(row.be_name!).add(row.srv_name!);
      else this.#disabled.add(`${row.be_name}/${row.srv_name}`);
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
        this.#enabledIn(backend).add(name);
      }
  }

  /** Requests in progress continue. Idle connections are closed at once, and the others soon after their requests. */
  async disableOthers(pool: number, wanted: Pool | undefined): Promise<void> {
    for (const backend of [...backendsOf(pool), ...backendsOf(pool, "tls")])
      for (const name of this.#enabledIn(backend)) {
        if (wanted?.servers.has(name)) continue;
        await run(this.#ask, `disable server ${backend}/${name}`);
        this.#enabledIn(backend).delete(name);
        this.#disabled.add(`${backend}/${name}`);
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

  #enabledIn(backend: string): Set<string> {
    if (!this.#enabled.has(backend)) this.#enabled.set(backend, new Set());
    return this.#enabled.get(backend)!;
  }
}
