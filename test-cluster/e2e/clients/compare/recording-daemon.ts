// A daemon that answers as much of Docker's Engine API as `docker stack deploy` and `docker service create` need, and
// records the services that they ask for. It runs nothing.
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";

type Json = Readonly<Record<string, unknown>>;

export type RecordingDaemon = {
  /** For `DOCKER_HOST`. */
  readonly host: string;
  /** Returns the services that were created since the last call, and forgets all objects. */
  take(): Json[];
  close(): void;
};

const API_VERSION = "1.50";
const INFO = {
  ServerVersion: "28.2.2",
  Swarm: { NodeID: "n", LocalNodeState: "active", ControlAvailable: true, Cluster: { ID: "c" } },
};

/** Objects that can be created. `docker stack deploy` looks for them first. */
const KINDS = ["networks", "services", "secrets", "configs"] as const;

/** Every name that is asked for exists, because files can refer to external objects. */
const existing = (name: string) => ({
  ID: name,
  Id: name,
  Name: name,
  Scope: "swarm",
  Driver: "overlay",
  Spec: { Name: name },
});

export const startRecordingDaemon = async (): Promise<RecordingDaemon> => {
  const directory = mkdtempSync(join(tmpdir(), "tswarm-compare-"));
  const path = join(directory, "docker.sock");
  const created = new Map<string, Json[]>(KINDS.map((kind) => [kind, []]));

  const answer = (method: string, url: URL, body: Json): { readonly status: number; readonly json: unknown } => {
    const [kind = "", id = ""] = url.pathname
      .replace(/^\/v[\d.]+/, "")
      .slice(1)
      .split("/");
    const objects = created.get(kind);
    if (kind === "info") return { status: 200, json: INFO };
    if (kind === "version") return { status: 200, json: { ApiVersion: API_VERSION, MinAPIVersion: "1.24" } };
    if (objects === undefined) return { status: 404, json: { message: `no ${url.pathname}` } };
    if (method === "POST") {
      objects.push(body);
      return { status: 201, json: { ID: `${kind}-${objects.length}`, Id: `${kind}-${objects.length}` } };
    }
    if (id !== "") return { status: 200, json: existing(decodeURIComponent(id)) };
    const filters = JSON.parse(url.searchParams.get("filters") ?? "{}");
    // Only secrets and configs are looked up by name in a list.
    return { status: 200, json: Object.keys(filters.name ?? {}).map(existing) };
  };

  const server = createServer(async (request, response) => {
    const body = await text(request);
    response.setHeader("Api-Version", API_VERSION).setHeader("Content-Type", "application/json");
    const url = new URL(request.url!, "http://docker");
    if (url.pathname.endsWith("/_ping")) return void response.end("OK");
    const { status, json } = answer(request.method!, url, body === "" ? {} : JSON.parse(body));
    response.writeHead(status).end(JSON.stringify(json));
  });
  await new Promise<void>((resolve) => server.listen(path, resolve));

  return {
    host: `unix://${path}`,
    take() {
      const services = created.get("services")!;
      for (const kind of KINDS) created.set(kind, []);
      return services;
    },
    close() {
      server.close();
      rmSync(directory, { recursive: true, force: true });
    },
  };
};
