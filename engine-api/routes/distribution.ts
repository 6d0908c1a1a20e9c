import type { Socket } from "node:net";
import { TswarmError, undefinedIfMissing } from "#base/errors.ts";
import type { Api, Call, Route } from "#engine-api/http/route.ts";
import { findOnNodes } from "#engine-api/routes/cluster-images.ts";
import { distributionToDocker, loadedImageToDocker } from "#engine-api/translate/image/distribution.ts";
import { registryAuth } from "#engine-api/translate/image/registry-auth.ts";
import type { InspectImageResponse } from "#proto/gen/node.ts";
import { familiarName, isLocalImage, namesRegistry } from "#proto/model/image.ts";

/** Returns undefined if the node does not have the image. */
const findLoaded = ({ local }: Api, ref: string): Promise<InspectImageResponse | undefined> =>
  undefinedIfMissing(local.inspectImage({ ref }));

/**
 * The image whose lookup has just failed on each connection. Docker's clients then send the service with the plain name, exactly as
 * with `--no-resolve-image`, or in an update of other settings.
 */
const unresolved = new WeakMap<Socket, string>();

/**
 * As in `CreateServiceRequest`. True if the client has failed to resolve this image for its present request: each failure counts once.
 * Otherwise false for `docker`, which only leaves out the lookup if its user says so. Libraries leave it out by default.
 */
export const takeMustResolve = ({ request: { socket, headers } }: Call, image = ""): boolean | undefined => {
  if (unresolved.get(socket) === familiarName(image)) return unresolved.delete(socket);
  return headers["user-agent"]?.startsWith("Docker-Client/") ? false : undefined;
};

export const distributionRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/distribution/{name}/json",
    // It connects to any host, with the credentials of the node.
    isPrivileged: true,
    async handle({ params, request }, api) {
      const image = params.name!;
      const auth = registryAuth(request.headers["x-registry-auth"], image);
      // Clients pin services to the digest, so it must be the one that the managers would choose.
      const found = image.includes("@") || namesRegistry(image) ? undefined : await findOnNodes(api, image);
      if (found !== undefined && !(found instanceof TswarmError) && found.isLoaded) {
        const { digest } = found;
        return { body: loadedImageToDocker({ config: "{}", ...(await findLoaded(api, digest)), digest }) };
      }
      try {
        return { body: distributionToDocker(await api.local.getManifest({ image, auth })) };
      } catch (error) {
        // A copy of a tag may be stale. After an error, clients print a warning and leave the choice to the managers.
        const loaded = isLocalImage(image) || image.includes("@") ? await findLoaded(api, image) : undefined;
        if (loaded !== undefined) return { body: loadedImageToDocker(loaded) };
        unresolved.set(request.socket, familiarName(image));
        throw error;
      }
    },
  },
];
