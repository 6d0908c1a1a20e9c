import { expect } from "chai";
import { mountForBuildah } from "./mount-options.ts";
import { disguisedTarget } from "./mount-targets.ts";

describe("mountForBuildah", () => {
  for (const [written, expected] of [
    ["source=go.sum,target=go.sum", `source=go.sum,target=${disguisedTarget("go.sum")}`],
    ['type=cache,dst="$HOME/c",sharing=private', `type=cache,dst=${disguisedTarget('"$HOME/c"')},sharing=locked`],
    ['type=cache,target="/with', 'type=cache,target="/with'],
    ["type=tmpfs,size=1m", "type=tmpfs,tmpfs-size=1m"],
    ["type=secret,id=a,required", "type=secret,id=a,required=true"],
    ["type=secret,target=/etc/a", `type=secret,target=${disguisedTarget("/etc/a")},id=a`],
  ] as const)
    it(`translates ${written}`, () => expect(mountForBuildah(written)).to.equal(expected));
});
