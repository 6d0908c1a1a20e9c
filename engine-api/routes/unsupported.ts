// Operations of Docker that tswarm does not have. Their errors say what to do instead.
import { TswarmError } from "#base/errors.ts";
import type { Method, Route } from "#engine-api/http/route.ts";

const NO_PLUGINS = "tswarm has no plugins. Use the built-in drivers of networks, volumes and logs.";

const refuse = (method: Method, path: string, message: string): Route => ({
  method,
  path,
  isWithoutCluster: true,
  handle() {
    throw new TswarmError("unsupported", message);
  },
});

/** `docker inspect NAME` asks for a plugin after everything else, and expects this answer. */
const noSuchPlugin = (method: Method, path: string): Route => ({
  method,
  path,
  handle({ params }) {
    throw new TswarmError("not_found", `plugin "${params.name}" not found`);
  },
});

export const unsupportedRoutes: readonly Route[] = [
  { method: "GET", path: "/plugins", handle: () => ({ body: [] }) },
  noSuchPlugin("GET", "/plugins/{name}/json"),
  noSuchPlugin("DELETE", "/plugins/{name}"),
  ...["enable", "disable", "upgrade", "push", "set"].map((verb) => noSuchPlugin("POST", `/plugins/{name}/${verb}`)),
  refuse("GET", "/plugins/privileges", NO_PLUGINS),
  refuse("POST", "/plugins/pull", NO_PLUGINS),
  refuse("POST", "/plugins/create", NO_PLUGINS),
  refuse("GET", "/images/search", "tswarm can't search registries. Use the website of the registry."),
  refuse("PUT", "/volumes/{name}", "only cluster volumes can be updated, and tswarm has none. Create another volume."),
];
