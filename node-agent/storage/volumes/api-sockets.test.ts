import { expect } from "chai";
import { ownSocketFor } from "./api-sockets.ts";

describe("the source of a bind mount", () => {
  const table: readonly [source: string, exists: boolean, replacement: string | undefined][] = [
    ["/var/run/docker.sock", false, "/node/docker.sock"],
    ["/run/tswarm/docker-ro.sock", false, "/node/docker-ro.sock"],
    ["/var/run/docker.sock", true, undefined],
    ["/srv/docker.sock", false, undefined],
  ];
  for (const [source, exists, replacement] of table)
    it(`${source}, which ${exists ? "exists" : "is missing"}, ${replacement ? "is the agent's socket" : "stays"}`, () => {
      expect(ownSocketFor(source, "/node", () => exists)).to.equal(replacement);
    });
});
