import { TswarmError } from "#base/errors.ts";
import type { Api } from "#engine-api/http/route.ts";
import { findContainer, readImage } from "#engine-api/routes/find-container.ts";
import type { Fields } from "#engine-api/translate/fields.ts";
import type { Task, TaskSpec } from "#proto/gen/types.ts";
import { addLink, checkLinkedRuns, linkVariables, parseLinks } from "#specs/links.ts";

const imagePortsOf = async (api: Api, { spec }: Task): Promise<string[]> =>
  Object.keys((await readImage(api, spec!.container!.imageDigest))?.config.ExposedPorts ?? {});

/** Adds the links in HostConfig of `POST /containers/create` to a container. */
export const addLinks = async (api: Api, spec: TaskSpec, body: Fields): Promise<void> => {
  for (const [alias, name] of Object.entries(parseLinks(body.object("HostConfig").texts("Links")))) {
    const { task } = await findContainer(api, name).catch((cause) => {
      const { code, message } = TswarmError.from(cause);
      throw new TswarmError(code, `could not get container for ${name}: ${message}`, { cause });
    });
    addLink(spec, alias, task, await imagePortsOf(api, task));
  }
};

/**
 * Prepares the start of a container with links on the default network: its variables get the present addresses of the linked
 * containers. Throws `conflict` if one of them does not run. As in Docker, links to removed containers are ignored.
 */
export const refreshLinks = async (api: Api, task: Task): Promise<void> => {
  const { target = "", links = {} } = task.spec?.networks[0] ?? {};
  if (Object.keys(links).length === 0) return;
  const { view } = await api.control.getNetwork({ ref: target });
  if (!view!.network!.predefined) return;
  const { tasks } = await api.local.listContainers({ ref: "" });
  const env: Record<string, string> = {};
  for (const [alias, name] of Object.entries(links)) {
    const linked = tasks.findLast((other) => other.name === name);
    if (linked === undefined) continue;
    checkLinkedRuns(`/${task.name}/${alias}`, linked);
    Object.assign(env, linkVariables(alias, linked, await imagePortsOf(api, linked)));
  }
  await api.control.updateContainer({ ref: task.id, name: "", restart: undefined, env });
};
