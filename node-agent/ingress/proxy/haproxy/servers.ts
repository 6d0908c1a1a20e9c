// The servers of one HAProxy process. A removed server is disabled at once, and deleted when nothing uses it any more.

import { backendsOf, poolOf, serverOptions } from "./config.ts";
import type { Pool } from "./desired.ts";
import { type Ask, rowsOf, run } from "./runtime-api.ts";
import type { ProxiedTask } from "./types.ts";

export class Servers {
  /** By the names of servers. A disabled one may still finish requests. */
  readonly tasks = new Map<string, ProxiedTask>();
  readonly #ask: Ask;
  /** Weights by backend and name. */
  readonly #enabled = new Map<string, Map<string, number>>();
  /** As "backend/name". */
  readonly #disabled = new Set<string>();

  constructor(ask: Ask) {
    this.#ask = ask;
  }

  /** Returns the pools that have servers. */
  async read(): Promise<number[]> {
    this.tasks.clear();
    this.#enabled.clear();
    this.#disabled.clear();
    for (const row of rowsOf(await this.#ask("show servers state"))) {
      if (Number.isNaN(poolOf(row.be_name!))) continue;
      if (row.srv_admin_state === "0") this.#enabledIn(row.be_name!).set(row.srv_name!, Number(row.srv_uweight));
      else this.#disabled.add(`${row.be_name}/${row.srv_name}`);
    }
    return [...this.#enabled.keys()].map(poolOf);
  }

  async add(pool: number, wanted: Pool | undefined): Promise<void> {
    if (wanted === undefined) return;
    for (const [name, { task }] of wanted.servers) this.tasks.set(name, task);
    for (const backend of backendsOf(pool, wanted.protocol))
      for (const [name, { target, weight }] of wanted.servers) {
        const before = this.#enabledIn(backend).get(name);
        if (before === weight) continue;
        const server = `${backend}/${name}`;
        if (before !== undefined || this.#disabled.delete(server))
          await run(this.#ask, `set server ${server} weight ${weight}`);
        else
          await run(
            this.#ask,
            `add server ${server} ${target} weight ${weight} ${serverOptions(backend, wanted.protocol)}`,
            /New server registered/,
          );
        if (before === undefined) await run(this.#ask, `enable server ${server}`);
        this.#enabledIn(backend).set(name, weight);
      }
  }

  /** Requests in progress continue. Idle connections are closed at once, and the others soon after their requests. */
  async disableOthers(pool: number, wanted: Pool | undefined): Promise<void> {
    for (const backend of [...backendsOf(pool), ...backendsOf(pool, "tls")])
      for (const name of this.#enabledIn(backend).keys()) {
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
    const names = new Set(this.#disabled.values().map((server) => server.split("/")[1]));
    for (const weights of this.#enabled.values()) for (const name of weights.keys()) names.add(name);
    for (const name of this.tasks.keys()) if (!names.has(name)) this.tasks.delete(name);
  }

  #enabledIn(backend: string): Map<string, number> {
    if (!this.#enabled.has(backend)) this.#enabled.set(backend, new Map());
    return this.#enabled.get(backend)!;
  }
}
