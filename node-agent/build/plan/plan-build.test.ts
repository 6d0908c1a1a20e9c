// biome-ignore-all lint/suspicious/noTemplateCurlyInString: variables of Dockerfiles
import { expect } from "chai";
import { BuildStart } from "#proto/gen/node.ts";
import { parseChmod } from "./chmod.ts";
import { planBuild } from "./plan-build.ts";

describe("the plan of a build", () => {
  const plan = (text, start = {}, config = {}) => {
    const asked = [];
    const { stages } = planBuild(text, BuildStart.fromPartial(start), (image, platform) => {
      asked.push(`${image} ${platform}`.trim());
      return { digest: image, configuration: { config } };
    });
    return { asked, stages, settings: stages.at(-1).configuration.config, action: stages.at(-1).steps.at(-1)?.action };
  };

  const STAGES =
    "FROM a AS one\nFROM unused\nFROM ONE AS two\nCOPY --from=b / /\nFROM c\nRUN --mount=from=Two,target=/m true";

  it("has only the stages that the target needs, and all for the classic builder", () => {
    expect(plan(STAGES).asked).to.have.members(["a", "b", "c"]);
    expect(plan(STAGES, { target: "TWO" }).asked).to.have.members(["a", "b"]);
    expect(plan(STAGES, { isClassic: true }).asked).to.include("unused");
    expect(() => plan(STAGES, { target: "tow" })).to.throw("Use one of one, two.");
  });

  it("replaces stages and images by named contexts", () => {
    const contexts = { two: "docker-image://other", "docker.io/library/c:latest": "local:folder" };
    const { asked, stages } = plan(STAGES, { contexts });
    expect(asked).to.deep.equal(["other"]);
    expect(stages.at(-1).steps[0].action.sources[0].origin).to.deep.equal({ folder: "folder" });
    expect(() => plan(STAGES, { contexts: { c: "oci-layout://x" } })).to.throw("can't read oci-layout://x");
  });

  it("asks for each base with its platform", () => {
    const text = "FROM --platform=linux/386 a\nFROM b\nARG TARGETVARIANT\nCOPY --from=0 / /$TARGETVARIANT";
    const { asked, action } = plan(text, { platform: "linux/arm/v7" });
    expect(asked).to.have.members(["a linux/386", "b linux/arm/v7"]);
    expect(action.target).to.equal("/v7");
  });

  it("gives RUN only the arguments that its stage or a base has declared", () => {
    const text = "ARG G=g H=h\nFROM a AS one\nARG G A=1 NONE\nFROM one\nARG B=2\nRUN true";
    const { action, settings } = plan(text, { args: { A: "given", OTHER: "x" } }, { Env: ["PATH=/p"] });
    expect(action.env).to.deep.equal(["PATH=/p", "G=g", "A=given", "B=2"]);
    expect(settings.Env).to.deep.equal(["PATH=/p"]);
  });

  it("runs the triggers of a base once, with the images that they name", () => {
    const { asked, stages, settings } = plan(
      "FROM a AS one\nFROM one",
      {},
      { OnBuild: ["COPY --from=b / /", "RUN <<E\nx\nE"] },
    );
    expect(asked).to.deep.equal(["a", "b"]);
    expect(stages.map(({ steps }) => steps.length)).to.deep.equal([2, 0]);
    expect(settings.OnBuild).to.equal(undefined);
  });

  it("takes labels of the build as text", () =>
    expect(plan("FROM a\nLABEL a=1 b=2", { labels: { a: "$b\n" } }).settings.Labels).to.deep.equal({
      a: "$b\n",
      b: "2",
    }));

  it("completes the options of mounts", () => {
    const flags =
      "--mount=type=secret,id=a/b --mount=type=secret,id=c,env=C --mount=type=ssh --mount=type=cache,dst=$D,uid=7";
    const { action } = plan(`FROM a\nWORKDIR /w\nARG D=d\nRUN ${flags} true`);
    expect(action.mounts.map(({ target }) => target)).to.deep.equal([
      "/run/secrets/b",
      "",
      "/run/buildkit/ssh_agent.0",
      "/w/d",
    ]);
    expect(action.mounts.at(-1)).to.include({ id: "d", uid: 7, mode: 0o755, isWritable: true });
    expect(action.env).to.include("SSH_AUTH_SOCK=/run/buildkit/ssh_agent.0");
  });

  for (const [text, reason] of Object.entries({
    "# nothing": "file with no instructions",
    "RUN a": "no build stage",
    "FROM a b": "either one or three arguments",
    "FROM a AS 1": "invalid name for build stage",
    "FROM $A": "should not be blank",
    "FROM a\nENV A=${A:?needed}": "A: needed",
    "FROM a\nCOPY --from=1 a b": "invalid from flag value 1",
    "FROM a AS self\nCOPY --from=self a b": "invalid from flag value self",
    "FROM a\nCOPY a": "at least two arguments",
    "FROM a\nCOPY --chmod=888 a b": "invalid chmod parameter",
    "FROM a\nCOPY https://example.com/a b": "can't be a URL for COPY",
    "FROM a\nADD https://example.com/a.git#main b": "can't fetch Git repositories",
    "FROM a\nADD --checksum=md5:1 https://example.com/a b": "invalid checksum",
    "FROM a\nRUN --security=insecure a": "no RUN --security=insecure",
    "FROM a\nRUN --device=a b": "no RUN --device",
    "FROM a\nRUN --network=other a": "invalid network mode",
    "FROM a\nRUN --mount=type=volume a": 'unsupported mount type "volume"',
    "FROM a\nRUN --mount=type=cache,targt=/c a": "unexpected key 'targt'",
    "FROM a\nRUN --mount=type=cache,target=/c,uid=me a": "invalid value for uid",
    "FROM a\nRUN --mount=type=tmpfs a": "invalid mount target",
  }))
    it(`refuses: ${reason}`, () => expect(() => plan(text)).to.throw(reason));

  for (const [text, before, after] of [
    ["0755", 0o600, 0o755],
    ["u=rwX,go=rX", 0o600, 0o644],
    ["u=rwX,go=rX", 0o700, 0o755],
    ["g=u,o-r,+t", 0o644, 0o1660],
    ["u+s-w", 0o755, 0o4555],
  ])
    it(`applies the mode ${text} to ${before.toString(8)}`, () =>
      expect(parseChmod(text)(before, false)).to.equal(after));
});
