import { expect } from "chai";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { resolveCaptureTarget } from "./captures.ts";

describe("the target of a capture", () => {
  it("is suggested if its name lacks the stack", () => {
    const service = { id: "s", spec: { annotations: { name: "shop_web", labels: { [STACK_LABEL]: "shop" } } } };
    const none = () => undefined;
    const state = {
      ...{ get: none, serviceByName: none, networkByName: none, containersByName: () => [] },
      all: (table) => (table === "service" ? [service] : []),
    };
    expect(() => resolveCaptureTarget(state, "web", "")).to.throw("Write shop_web");
    expect(() => resolveCaptureTarget(state, "db", "")).to.throw("See `tsctl ps`");
  });
});
