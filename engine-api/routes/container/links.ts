import { TswarmError } from "#base/errors.ts";
import type { Answer, Api, Call } from "#engine-api/http/route.ts";
import { findContainer, noSuchContainer, untilKnown } from "#engine-api/routes/container/find-container.ts";
import type { Task } from "#proto/gen/types.ts";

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
