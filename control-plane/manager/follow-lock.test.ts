// Simulates a power failure after each write to the disk while a manager's lock or its node's key changes. At each
// point, one key must open all files on the disk, and a restart must complete the change.
import { cpSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { digestOfKey, loadIdentity, lockedSubject, type Membership, saveIdentity } from "#base/node/identity-files.ts";
import { createCa, createKeyAndRequest, issueCertificate } from "#base/node/x509.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { newUnlockKey } from "#base/unlock-key.ts";
import { followLock } from "#control-plane/manager/follow-lock.ts";
import type { State } from "#control-plane/state/types.ts";
import { type KeyFile, nodeWrappingKey, unlockWrappingKey } from "#control-plane/store/log/raft/key-file.ts";
import { openMemberKeys } from "#control-plane/store/member-keys.ts";
import { Cluster } from "#proto/gen/types.ts";

const random = seededRandom(4);
const [K1, K2] = [newUnlockKey(random), newUnlockKey(random)];

describe("a manager's lock", () => {
  let root: string;
  let identities: Membership[];
  let folders = 0;
  before(async () => {
    const ca = await createCa(Date.now());
    const subject = { nodeId: "n1", clusterId: "c1", role: "manager" as const };
    const make = async (): Promise<Membership> => {
      const { keyPem, csrPem } = await createKeyAndRequest();
      const certificatePem = await issueCertificate(ca, csrPem, subject, Date.now(), 3_600_000);
      return { keyPem, certificatePem, caPem: ca.certificatePem, ...subject };
    };
    identities = [await make(), await make(), await make()];
  });
  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), "tswarm-lock-"));
  });
  afterEach(() => rmSync(root, { recursive: true, force: true }));

  const newFolder = () => join(root, String(++folders));
  const wrappedBy = (dir: string): string[] =>
    JSON.parse(readFileSync(join(dir, "raft", "keys"), "utf8")).boxes.map((b: { key: string }) => b.key);

  /** Opens the files as the agent and its manager do at a start. If they are locked, tries both unlock keys. */
  const start = (dir: string): { identity: Membership; keys: KeyFile; unlockKey: string } => {
    const identityDir = join(dir, "identity");
    for (const unlockKey of lockedSubject(identityDir) ? [K1, K2] : [""]) {
      try {
        const identity = loadIdentity(identityDir, unlockKey)!;
        return { identity, keys: openMemberKeys(join(dir, "raft"), identity, unlockKey), unlockKey };
      } catch (error) {
        if ((error as { code: string }).code !== "forbidden" || unlockKey === K2) throw error;
      }
    }
    throw new Error("not reached");
  };

  /**
   * Simulates an agent (node-agent/cluster/membership/own-manager.ts) and a manager that follows the lock of `cluster`. Calls
   * `onWrite` after each change on the disk.
   */
  const live = (dir: string, cluster: { version: number; unlockKey: string }, onWrite: () => void) => {
    const { identity, keys, unlockKey } = start(dir);
    const node = { identity, unlockKey };
    let notify: Parameters<State["watch"]>[0] = () => {};
    const observed = new Proxy(keys, {
      get(target, name) {
        const value = Reflect.get(target, name, target);
        if (typeof value !== "function") return value;
        return (...args: unknown[]) => {
          const result = value.apply(target, args);
          if (["add", "keepOnly", "rotate"].includes(String(name))) onWrite();
          return result;
        };
      },
    });
    let pending = Promise.resolve(true);
    const keyChanged = followLock({
      state: {
        cluster: () => Cluster.fromPartial({ unlockKey: cluster.unlockKey, lockVersion: cluster.version }),
        watch: (listener) => {
          notify = listener;
          return () => {};
        },
      } as Pick<State, "cluster" | "watch">,
      keys: observed,
      agent: {
        sealIdentity: (wanted, keyPem) => {
          pending = Promise.resolve().then(() => {
            if (digestOfKey(node.identity.keyPem) !== digestOfKey(keyPem)) return false;
            const { formerKeyPems: _, ...kept } = node.identity;
            saveIdentity(join(dir, "identity"), kept, wanted);
            Object.assign(node, { identity: kept, unlockKey: wanted });
            onWrite();
            return true;
          });
          return pending;
        },
      },
      keyPem: () => node.identity.keyPem,
      logger: silentLogger,
      onFailure: (error) => {
        throw error;
      },
    });
    return {
      node,
      keys,
      /** Renews the certificate as the agent does. */
      renew(next: Membership): void {
        const { keyPem, formerKeyPems = [] } = node.identity;
        node.identity = node.unlockKey === "" ? { ...next, formerKeyPems: [keyPem, ...formerKeyPems] } : next;
        saveIdentity(join(dir, "identity"), node.identity, node.unlockKey);
        onWrite();
        keyChanged();
      },
      change(): void {
        notify({ index: 1, time: 1, events: [], restored: true });
      },
      async settled(): Promise<void> {
        for (let i = 0; i < 20; i++) {
          await pending;
          await new Promise((resolve) => setImmediate(resolve));
        }
      },
    };
  };

  const expectSettled = (dir: string, unlockKey: string): void => {
    const { identity, unlockKey: found } = start(dir);
    expect(found).to.equal(unlockKey);
    expect(identity.formerKeyPems).to.equal(undefined);
    const wanted = unlockKey === "" ? nodeWrappingKey(identity.keyPem) : unlockWrappingKey(unlockKey);
    expect(wrappedBy(dir)).to.deep.equal([wanted.id]);
  };

  /** The files of a manager that has applied version 1 of the lock, with `unlockKey`. */
  const settled = async (unlockKey: string): Promise<string> => {
    const dir = newFolder();
    saveIdentity(join(dir, "identity"), identities[0]!);
    await live(dir, { version: 1, unlockKey }, () => {}).settled();
    expectSettled(dir, unlockKey);
    return dir;
  };

  const CHANGES: readonly [string, string, string, "" | "before" | "while" | "twice"][] = [
    ["autolock is turned on", "", K1, ""],
    ["the unlock key is rotated", K1, K2, ""],
    ["autolock is turned off", K1, "", ""],
    ["the certificate is renewed", "", "", "before"],
    ["the certificate of a locked manager is renewed", K1, K1, "before"],
    ["the certificate is renewed twice before the manager reacts", "", "", "twice"],
    ["the certificate is renewed just before autolock is turned on", "", K1, "before"],
    ["the certificate is renewed while autolock is turned on", "", K1, "while"],
    ["the certificate is renewed while the key is rotated", K1, K2, "while"],
    ["the certificate is renewed while autolock is turned off", K1, "", "while"],
  ];
  for (const [what, from, to, renewal] of CHANGES)
    it(`can be opened with one key after a crash at any point: ${what}`, async () => {
      const dir = await settled(from);
      const before = start(dir).keys;
      const first = before.current();
      const cluster = { version: 1, unlockKey: from };
      const copies: string[] = [];
      const manager = live(dir, cluster, () => {
        const copy = newFolder();
        cpSync(dir, copy, { recursive: true });
        copies.push(copy);
      });
      await manager.settled();
      if (renewal === "before" || renewal === "twice") manager.renew(identities[1]!);
      if (renewal === "twice") manager.renew(identities[2]!);
      if (from !== to) {
        Object.assign(cluster, { version: 2, unlockKey: to });
        manager.change();
      }
      if (renewal === "while") manager.renew(identities[1]!);
      await manager.settled();
      expectSettled(dir, to);
      const last = manager.keys.current();
      expect(last.id).to.equal(first.id + (from === to ? 0 : 1));

      expect(copies.length).to.be.greaterThan(from === to && from !== "" ? 0 : 2);
      for (const [n, copy] of copies.entries()) {
        const { keys, unlockKey } = start(copy);
        expect(unlockKey, `copy ${n}`).to.be.oneOf([from, to]);
        // Both the former data key and the new one, if there is one, must be available to read the log.
        expect(keys.get(first.id), `copy ${n}`).to.deep.equal(first.key);
        if (keys.current().id === last.id) expect(keys.current()).to.deep.equal(last);
        await live(copy, cluster, () => {}).settled();
        expectSettled(copy, to);
      }
    });

  it("ignores older versions of the lock that the log replays", async () => {
    const dir = await settled(K1);
    const cluster = { version: 2, unlockKey: K2 };
    const manager = live(dir, cluster, () => {});
    await manager.settled();
    expectSettled(dir, K2);
    // After a restart, the log is replayed and shows an older state of the cluster first.
    let changes = 0;
    const replayed = { version: 1, unlockKey: K1 };
    const again = live(dir, replayed, () => changes++);
    await again.settled();
    expectSettled(dir, K2);
    Object.assign(replayed, cluster);
    again.change();
    await again.settled();
    expect(changes).to.equal(0);
  });

  it("refuses a wrong key and leaves the disk unchanged", async () => {
    const dir = await settled(K1);
    const files = () => ["identity/identity.json", "raft/keys"].map((f) => readFileSync(join(dir, f), "utf8"));
    const before = files();
    for (const [key, code] of [
      ["", "unavailable"],
      [K2, "forbidden"],
    ] as const)
      expect(() => loadIdentity(join(dir, "identity"), key))
        .to.throw()
        .with.property("code", code);
    expect(files()).to.deep.equal(before);
    expect(before.join("")).to.not.include("PRIVATE KEY");
    expect(lockedSubject(join(dir, "identity"))).to.deep.equal({ nodeId: "n1", clusterId: "c1", role: "manager" });
  });
});
