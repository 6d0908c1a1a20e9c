import { expect } from "chai";
import { isBuiltOn } from "#engine-api/translate/image/ancestry.ts";

/** Steps in upper case have a layer. */
const image = (steps: string) => ({
  rootfs: { diff_ids: steps.match(/[A-Z]/g) ?? [] },
  history: [...steps].map((step) => ({ created_by: step, empty_layer: step === step.toLowerCase() })),
});

describe("an image is built on another one", () => {
  for (const [what, built, base, expected] of [
    ["if it adds a layer", image("AbC"), image("Ab"), true],
    ["if it adds only a setting", image("Abc"), image("Ab"), true],
    ["if it adds to a base without a history", image("AC"), { ...image("A"), history: null }, true],
    ["not if that one adds a setting", image("Ab"), image("Abc"), false],
    ["not if it has another setting", image("AcD"), image("Ab"), false],
    ["not if the same steps had other results", { ...image("Ab"), rootfs: { diff_ids: ["X"] } }, image("A"), false],
    ["not if that one is empty", image("A"), image(""), false],
  ] as const)
    it(what, () => expect(isBuiltOn(built, base)).to.equal(expected));
});
