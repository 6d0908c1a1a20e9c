// The calls that give names to images. On a manager, they end when the cluster has recorded these, or with a warning.
import { fieldError } from "#base/errors.ts";
import type { Builder } from "#node-agent/build/build-image.ts";
import type { BuildNetworks } from "#node-agent/build/build-network.ts";
import { importImage } from "#node-agent/storage/images/import-image.ts";
import type { TagReports } from "#node-agent/storage/images/reports/tag-reports.ts";
import type { ImageStore } from "#node-agent/storage/images/store.ts";
import type { BuildStart, LoadImageRequest, NodeLocalDefinition } from "#proto/gen/node.ts";
import { withStart } from "#proto/rpc/inputs.ts";
import type { Handlers } from "#proto/rpc/server.ts";

type Parts = { readonly images: ImageStore; readonly builder: Builder; readonly tags: Pick<TagReports, "named"> };

async function* bytesOf(requests: AsyncIterable<LoadImageRequest>): AsyncGenerator<Uint8Array> {
  for await (const { data } of requests) yield data;
}

export const namingCalls = (
  { images, builder, tags }: Parts,
  networks: BuildNetworks,
): Pick<Handlers<NodeLocalDefinition>, "loadImage" | "buildImage" | "importImage" | "tagImage"> => ({
  async loadImage(requests, { signal, user }) {
    const loaded = await images.load(bytesOf(requests), undefined, signal);
    return { loaded, warning: await tags.named(loaded, { user }) };
  },
  async *buildImage(requests, { signal, user }) {
    let start: BuildStart | undefined;
    const again = await withStart(requests, "start", "a build", (given) => (start = given));
    const { names, limits, stack } = start!;
    for await (const response of builder.build(again, networks, signal)) {
      const built = response.output?.$case === "image" ? [{ digest: response.output.value, names }] : [];
      const warning = await tags.named(built, { user, deployerId: limits?.userId, stack });
      if (warning !== undefined)
        yield { output: { $case: "stderr", value: Buffer.from(`warning: ${warning}\n`) }, isWarning: true };
      yield response;
    }
  },
  async importImage(requests, { signal, user }) {
    const names: string[] = [];
    const again = await withStart(requests, "start", "an import", (start) => {
      names.push(start.image);
      return start;
    });
    const { digest } = await importImage(again, images, signal);
    return { digest, warning: await tags.named([{ digest, names }], { user }) };
  },
  async tagImage({ source, target, isCopy }, { user }) {
    if (target === "") throw fieldError("invalid", "target", "it is empty", "Use `tsctl image tag SOURCE TARGET`");
    await images.tag(source, target);
    return isCopy ? {} : { warning: await tags.named([{ digest: target, names: [target] }], { user }) };
  },
});
