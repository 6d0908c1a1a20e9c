import { expect } from "chai";
import type { ReadTx } from "#control-plane/state/types.ts";
import { Flow } from "#proto/gen/control.ts";
import { Service } from "#proto/gen/types.ts";
import { explainDenial } from "./denials.ts";

const closed = (name: string) =>
  Service.fromPartial({ id: name, spec: { annotations: { name }, task: { policy: { allowFrom: {}, allowTo: {} } } } });
const state = { get: (table: string, id: string) => (table === "service" ? closed(id) : undefined) } as ReadTx;
const remedyFor = (kind: string, id: string): string =>
  explainDenial(state, Flow.fromPartial({ from: { kind: "service", id: "cron" }, to: { kind, id }, port: 80 })).remedy;

describe("the remedy for a reported denial", () => {
  it("names the client at a published port without a common network", () =>
    expect(remedyFor("service", "web")).to.match(/--allow-to-add web,port=80 cron.*--allow-from-add cron,port=80 web/));
});
