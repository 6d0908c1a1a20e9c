import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { PrefetchRequest } from "#proto/gen/dispatcher.ts";
import { prefetchImage } from "./prefetch.ts";

describe("prefetching an image", () => {
  for (const [code, reported] of [
    ["unavailable", "unavailable"],
    ["forbidden", "forbidden"],
    ["unsupported", "not_found"],
  ] as const)
    it(`reports ${code} as ${reported}`, async () => {
      const context = {
        images: { resolve: () => undefined },
        supplyImage: () => Promise.reject(new TswarmError(code, "why")),
      };
      const result = prefetchImage(PrefetchRequest.fromPartial({}), context, new AbortController().signal);
      expect(await result.catch((error) => [error.code, error.message])).to.deep.equal([reported, "why"]);
    });
});
