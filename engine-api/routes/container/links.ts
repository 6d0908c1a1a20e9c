import { TswarmError } from "#base/errors.ts";
import type { Answer, Api, Call } from "#engine-api/http/route.ts";
import { findContainer, noSuchContainer, untilKnown } from "#engine-api/routes/container/find-container.ts";
import type { Fields } from "#engine-api/translate/fields.ts";
import type { Task, TaskSpec } from "#proto/gen/types.ts";
import { containerState } from "#proto/model/container.ts";
import { checkLinkedRuns, isDefaultNetwork, parseLinks } from "#specs/container/links.ts";

/**
 * Adds the links in HostConfig of `POST /containers/create` to a container. As in Docker, the linked containers only have to exist
 * on the default network. On others, a link is a name in the DNS that works as soon as they do.
 */
export const addLinks = async (api: Api, spec: TaskSpec, body: Fields): Promise<void> => {
  for (const [alias, name] of Object.entries(parseLinks(body.object("HostConfig").texts("Links")))) {
    const { target, links } = spec.networks[0]!;
    const found = await findContainer(api, name).catch((cause) => {
      const { code, message } = TswarmError.from(cause);
      if (code === "not_found" && target !== "bridge") return undefined;
      throw new TswarmError(code, `could not get container for ${name}: ${message}`, { cause });
    });
    links[alias] = found?.task.name ?? name;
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
  if (linkCount(updated.task!, alias) === linkCount(task, alias)) throw noSuchContainer(params.id!);
  await untilKnown(api, updated.task!, (known) => linkCount(known, alias), signal);
  return {};
};
