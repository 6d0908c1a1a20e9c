import { TswarmError } from "#base/errors.ts";
import type { Api } from "#engine-api/http/route.ts";
import { findContainer, readImage } from "#engine-api/routes/find-container.ts";
import type { Fields } from "#engine-api/translate/fields.ts";
import type { TaskSpec } from "#proto/gen/types.ts";
import { addLink, parseLinks } from "#specs/links.ts";

/** Adds the links in HostConfig of `POST /containers/create` to a container. Throws like `addLink`. */
export const addLinks = async (api: Api, spec: TaskSpec, body: Fields): Promise<void> => {
  for (const [alias, name] of Object.entries(parseLinks(body.object("HostConfig").texts("Links")))) {
    const { task } = await findContainer(api, name).catch((cause) => {
      const { code, message } = TswarmError.from(cause);
      throw new TswarmError(code, `could not get container for ${name}: ${message}`, { cause });
    });
    const image = await readImage(api, task.spec!.container!.imageDigest);
    addLink(spec, alias, task, Object.keys(image?.config.ExposedPorts ?? {}));
  }
};
