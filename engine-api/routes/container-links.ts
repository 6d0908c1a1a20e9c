import { TswarmError } from "#base/errors.ts";
import type { Answer, Api, Call } from "#engine-api/http/route.ts";
import { findContainer, noSuchContainer } from "#engine-api/routes/find-container.ts";
import type { Fields } from "#engine-api/translate/fields.ts";
import type { Task, TaskSpec } from "#proto/gen/types.ts";
import { checkLinkedRuns, isDefaultNetwork, parseLinks } from "#specs/links.ts";
import { containerState } from "#specs/standalone-container.ts";

/** Adds the links in HostConfig of `POST /containers/create` to a container. */
export const addLinks = async (api: Api, spec: TaskSpec, body: Fields): Promise<void> => {
  for (const [alias, name] of Object.entries(parseLinks(body.object("HostConfig").texts("Links")))) {
    const { task } = await findContainer(api, name).catch((cause) => {
      const { code, message } = TswarmError.from(cause);
      throw new TswarmError(code, `could not get container for ${name}: ${message}`, { cause });
    });
    spec.networks[0]!.links[alias] = task.name;
  }
};

const findLinked = async (api: Api, name: string): Promise<Task | undefined> => {
  try {
    const { task } = await findContainer(api, name);
    return task.name === name ? task : undefined;
  } catch (error) {
    if (TswarmError.from(error).code === "not_found") return undefined;
    throw error;
  }
};

/**
 * Throws `conflict` if a container has a link on the default network to one that does not run. As in Docker, links to removed
 * containers are ignored.
 */
export const checkLinks = async (api: Api, task: Task): Promise<void> => {
  for (const { target, links } of task.spec?.networks ?? [])
    for (const [alias, name] of Object.entries(links)) {
      const linked = await findLinked(api, name);
      if (linked === undefined || containerState(linked) === "running") continue;
      const { view } = await api.control.getNetwork({ ref: target });
      if (isDefaultNetwork(view!.network)) checkLinkedRuns(`/${task.name}/${alias}`, linked);
    }
};

const linkCount = ({ spec }: Task, alias: string): number =>
  spec!.networks.filter(({ links }) => Object.hasOwn(links, alias)).length;

/** Answers `docker rm --link CONTAINER/ALIAS`. */
export const removeLink = async ({ params, signal }: Call, api: Api): Promise<Answer> => {
  const [name = "", alias] = params.id!.replace(/^\//, "").split("/");
  const { task } = await findContainer(api, name);
  if (alias === undefined)
    throw new TswarmError(
      "conflict",
      `Conflict, cannot remove the default link name of the container. Use ${name}/ALIAS.`,
    );
  const updated = await api.control.updateContainer({ ref: task.id, name: "", restart: undefined, removeLink: alias });
  const remaining = linkCount(updated.task!, alias);
  if (remaining === linkCount(task, alias)) throw noSuchContainer(params.id!);
  // The next request may read the links, and goes to the agent.
  for await (const change of api.local.watchContainers({ id: task.id }, { signal }))
    if (change.task !== undefined && linkCount(change.task, alias) === remaining) break;
  return {};
};
