import { expect } from "chai";
import { createFile, removeFile, rotateData } from "#control-plane/operations/secrets/files.ts";
import { createState } from "#control-plane/state/state.ts";
import { ReceiverSpec, SilenceSpec } from "#proto/gen/alert.ts";
import { SharedFileSpec } from "#proto/gen/types.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { activeSilences, addReceiver, silenceAlerts, urlOf } from "./alerts.ts";

const HOOK = "https://example.com/sesame";

describe("receivers and silences", () => {
  let tx = null;
  const ctx = { now: 1_000, newId: () => crypto.randomUUID() };
  const add = (spec) => addReceiver(tx, ctx, ReceiverSpec.fromPartial({ name: "ops", type: "webhook", ...spec }));
  const secret = (data, labels = {}) =>
    createFile(tx, ctx, {
      spec: SharedFileSpec.fromPartial({ secret: true, annotations: { name: "url", labels }, data: Buffer.from(data) }),
    });
  const silence = (spec, ms) => silenceAlerts(tx, ctx, SilenceSpec.fromPartial(spec), ms, ["node_down"]);
  beforeEach(() => (tx = createState().begin()));

  for (const [spec, reason] of [
    [{}, /exactly one URL/],
    [{ url: HOOK, urlSecret: "url" }, /exactly one URL/],
    [{ url: HOOK, type: "mail" }, /--type.*ntfy/],
    [{ url: "example.com/sesame" }, /does not begin with https/],
    [{ url: "https://sesame:99999/" }, /host or port/],
    [{ url: `${HOOK}\n${HOOK}` }, /second line/],
    [{ url: "https://a:sesame%@example.com" }, /%25/],
    [{ url: "https://hooks.slack.com/services/sesame" }, /--type slack/],
    [{ url: "https://example.com", type: "ntfy" }, /topic/],
    [{ urlSecret: HOOK }, /no secret with this name/],
    [{ url: HOOK, type: "heartbeat", forMs: 0 }, /Leave out/],
    [{ url: HOOK, stacks: [""] }, /--stack/],
  ])
    it(`refuse ${JSON.stringify(spec)} without repeating the URL`, () => {
      expect(() => add(spec))
        .to.throw(reason)
        .with.property("message")
        .not.contain("sesame");
      expect(tx.writes).to.equal(0);
    });

  it("read a secret as Windows saves it, and keep it usable", () => {
    const file = secret(Buffer.from(`\ufeff${HOOK}\r\n`, "utf16le"));
    add({ urlSecret: "url" });
    expect(urlOf(tx, [...tx.all("receiver")][0].spec).href).to.equal(HOOK);
    expect(() => add({ url: HOOK, name: "OPS" })).to.throw(/already/);
    expect(() => removeFile(tx, { kind: "secret", ref: "url" })).to.throw(/alert rm ops/);
    expect(() => rotateData(tx, ctx, file, Buffer.from("x"))).to.throw(/ops needs a URL/);
  });

  it("refuse a secret that a deployer could change", () => {
    secret(HOOK, { [STACK_LABEL]: "shop" });
    expect(() => add({ urlSecret: "url" })).to.throw(/belongs to a stack/);
  });

  it("replace and end the silence with the same flags", () => {
    for (const [spec, ms] of [
      [{}, 5],
      [{ code: "node_down" }, 6],
      [{ code: "node_down" }, 7],
      [{}, 0],
    ])
      silence(spec, ms);
    expect(activeSilences(tx, ctx.now).map(({ endsAt }) => endsAt)).to.eql([1_007]);
    expect(() => silence({}, 0)).to.throw(/none with exactly these flags/);
    expect(() => silence({ code: "node_dwon" }, 1)).to.throw(/--code/);
    expect(() => silence({ node: "node9" }, 1)).to.throw(/node9/);
  });
});
