import { mkdtempSync, readFileSync, renameSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { followResolvConf } from "#node-agent/tasks/reconcile/follow-resolv-conf.ts";

describe("resolv.conf of containers with host networking", () => {
  let dir: string;
  let tick: () => void;
  const at = (name: string): string => join(dir, name);
  const texts = (): string[] => ["a", "own"].map((name) => readFileSync(at(name), "utf8"));
  const follow = () =>
    followResolvConf({
      clock: {
        now: () => 0,
        monotonic: () => 0,
        after: (_, callback) => {
          tick = callback;
          return () => {};
        },
      },
      logger: silentLogger,
      hostPath: at("host"),
      seenPath: at("seen"),
      copies: () => [at("full"), at("a"), at("own"), at("gone")],
    });

  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "resolv-conf-"));
    writeFileSync(at("host"), "nameserver 192.0.2.1\n");
    follow();
    writeFileSync(at("a"), "nameserver 192.0.2.1\n");
    writeFileSync(at("own"), "nameserver 192.0.2.9\n");
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  it("is updated in place when the host's file changes, unless the container has edited it", () => {
    writeFileSync(at("new"), "nameserver 192.0.2.2\n");
    renameSync(at("new"), at("host"));
    tick();
    expect(texts()).to.deep.equal(["nameserver 192.0.2.2\n", "nameserver 192.0.2.9\n"]);
  });

  it("is updated after a change while no agent was running, but not when the host's file is empty", () => {
    writeFileSync(at("host"), "");
    follow();
    expect(texts()[0]).to.equal("nameserver 192.0.2.1\n");
    writeFileSync(at("host"), "nameserver 192.0.2.3\n");
    follow();
    expect(texts()[0]).to.equal("nameserver 192.0.2.3\n");
  });

  it("is updated although another container has filled its file", () => {
    writeFileSync(at("full"), "");
    // Node can't read this as a text.
    truncateSync(at("full"), 600 << 20);
    writeFileSync(at("host"), "nameserver 192.0.2.2\n");
    tick();
    expect(texts()[0]).to.equal("nameserver 192.0.2.2\n");
  });
});
